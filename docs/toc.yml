# The navigation of the documentation site. An entry without href is a heading.
- name: Quick start
- { name: Overview, href: ../README.md }
- { name: PyTorch, href: quickstart-pytorch.md }
- { name: .NET, href: quickstart-dotnet.md }
- { name: Examples, href: ../examples/README.md }

- name: Training guides
- { name: Coming from DDP, href: coming-from-ddp.md }
- { name: Your own PyTorch loop, href: python.md }
- { name: "Trainer, Lightning and Accelerate", href: frameworks.md }
- { name: Programs that we have run, href: programs.md }
- { name: TorchSharp, href: torchsharp.md }
- { name: Checkpoints, href: checkpoints.md }
- { name: GPUs, href: gpus.md }
- { name: DDP or FSDP inside a worker, href: islands.md }
- { name: Tuning, href: choosing-a-method.md }
- { name: Write your own method, href: your-own-method.md }
- { name: Troubleshooting, href: troubleshooting.md }

- name: Deployment guides
- { name: Several machines, href: several-machines.md }
- { name: Spot machines, href: spot.md }
- { name: Replacements, href: replacements.md }
- { name: Notebooks and rented GPUs, href: notebooks.md }
- { name: "NAT, proxies and tunnels", href: networks.md }
- { name: Slurm and MPI, href: slurm.md }
- { name: Kubernetes and Compose, href: kubernetes.md }
- { name: Windows, href: windows.md }
- { name: Encryption, href: encryption.md }
- { name: Monitoring, href: monitoring.md }

- name: Concepts
- { name: How gossip averaging works, href: methods.md }
- { name: "Progress, data and the final merge", href: run.md }
- { name: One recipe on several workers, href: recipes.md }
- { name: Automatic decisions, href: decisions.md }
- { name: Reliability, href: reliability.md }
- { name: Security, href: ../SECURITY.md }
- { name: Comparison with other tools, href: comparison.md }
- { name: Results, href: results.md }

- name: Reference
- { name: Python API, href: python-api.md }
- { name: .NET API, uid: Dpwa }
- { name: Configuration, href: configuration.md }
- { name: Command line, href: cli.md }
- { name: Glossary, href: glossary.md }
- { name: Changelog, href: ../CHANGELOG.md }

- name: Internals
- { name: Contributing, href: ../CONTRIBUTING.md }
- { name: Architecture, href: architecture.md }
- { name: Wire protocol, href: protocol.md }
- { name: Shared-memory protocol, href: protocol-shared-memory.md }
- { name: Protocol test vectors, href: ../tests/vectors/README.md }
- { name: Benchmarks, href: ../benchmarks/README.md }
