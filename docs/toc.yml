# The navigation of the documentation site. An entry without href is a heading.
- { name: Overview, href: ../README.md }

- name: Tutorials
- { name: Quick start for .NET, href: tutorials/quickstart-dotnet.md }
- { name: Quick start for PyTorch, href: tutorials/quickstart-pytorch.md }
- { name: Fine-tune on several machines, href: tutorials/fine-tuning.md }
- { name: Write your own method, href: tutorials/your-own-method.md }
- { name: Examples, href: ../examples/README.md }

- name: Training guides
- { name: "Will it pay off?", href: guides/will-it-pay-off.md }
- { name: TorchSharp, href: guides/torchsharp.md }
- { name: "Trainer, Lightning and Accelerate", href: guides/frameworks.md }
- { name: QLoRA with TRL or Unsloth, href: guides/qlora.md }
- { name: diffusers and kohya, href: guides/diffusers.md }
- { name: Ultralytics YOLO, href: guides/yolo.md }
- { name: Your own PyTorch loop, href: guides/pytorch-loop.md }
- { name: Integrate a trainer, href: guides/trainers.md }
- { name: Coming from DDP, href: guides/coming-from-ddp.md }
- { name: Checkpoints, href: guides/checkpoints.md }
- { name: GPUs, href: guides/gpus.md }
- { name: DDP or FSDP inside a worker, href: guides/islands.md }
- { name: Tuning, href: guides/tuning.md }
- { name: Troubleshooting, href: guides/troubleshooting.md }

- name: Deployment guides
- { name: Several machines, href: guides/several-machines.md }
- { name: Spot machines, href: guides/spot.md }
- { name: Notebooks and rented GPUs, href: guides/notebooks.md }
- { name: "NAT, proxies and long lines", href: guides/networks.md }
- { name: Slurm and MPI, href: guides/slurm.md }
- { name: Kubernetes and Compose, href: guides/kubernetes.md }
- { name: Windows, href: guides/windows.md }
- { name: Keys and encryption, href: guides/encryption.md }
- { name: Monitoring, href: guides/monitoring.md }

- name: Concepts
- { name: How gossip averaging works, href: concepts/methods.md }
- { name: One recipe on several workers, href: concepts/recipes.md }
- { name: "Progress, data and the final merge", href: concepts/run.md }
- { name: Automatic decisions, href: concepts/decisions.md }
- { name: Reliability, href: concepts/reliability.md }
- { name: Rejected workers, href: concepts/rejected-workers.md }
- { name: Security, href: ../SECURITY.md }
- { name: Comparison with other tools, href: concepts/comparison.md }
- { name: Results, href: concepts/results.md }

- name: Reference
- { name: .NET API, uid: Dpwa }
- { name: Python API, href: reference/python-api.md }
- { name: Command line, href: reference/cli.md }
- { name: Configuration, href: reference/configuration.md }
- { name: Framework options and limits, href: reference/frameworks.md }
- { name: Programs that we have run, href: reference/programs.md }
- { name: Glossary, href: reference/glossary.md }

- name: Internals
- { name: Architecture, href: internals/architecture.md }
- { name: Rules and thresholds, href: internals/rules.md }
- { name: Data from peers, href: internals/peer-data.md }
- { name: Wire protocol, href: internals/protocol.md }
- { name: Shared-memory protocol, href: internals/protocol-shared-memory.md }
- { name: Protocol test vectors, href: ../tests/vectors/README.md }

- name: Project
- { name: Contributing, href: ../CONTRIBUTING.md }
- { name: Benchmarks, href: ../benchmarks/README.md }
- { name: Changelog, href: ../CHANGELOG.md }
