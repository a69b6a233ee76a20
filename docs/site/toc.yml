- name: Documentation
  href: ../
  topicHref: ../tutorials/quickstart-pytorch.md
- name: Python API
  href: ../../artifacts/python-api/
- name: .NET API
  href: ../../artifacts/api/
  topicUid: Dpwa
