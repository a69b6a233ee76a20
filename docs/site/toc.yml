- name: Documentation
  href: ../
  topicHref: ../quickstart-pytorch.md
- name: API
  href: ../../artifacts/api/
  topicUid: Dpwa
