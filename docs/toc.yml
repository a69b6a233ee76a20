# The navigation of the documentation's site. An entry without href is a heading.
- name: Getting started
- { name: Overview, href: ../README.md }
- { name: Quick start for PyTorch, href: quickstart-pytorch.md }
- { name: Quick start for .NET, href: quickstart-dotnet.md }
- { name: Examples, href: ../examples/README.md }

- name: How-to
- { name: Train on several machines, href: several-machines.md }
- { name: "NAT, tunnels and containers", href: networks.md }
- { name: Use Slurm or MPI, href: slurm.md }
- { name: Use Kubernetes or Compose, href: kubernetes.md }
- { name: Use GPUs, href: gpus.md }
- { name: Coming from DDP, href: coming-from-ddp.md }
- { name: Your own training loop, href: python.md }
- { name: Notebooks and rented GPUs, href: notebooks.md }
- { name: "Use Trainer, Lightning or accelerate", href: frameworks.md }
- { name: Use DDP or FSDP inside a worker, href: islands.md }
- { name: Use Windows, href: windows.md }
- { name: Tuning, href: choosing-a-method.md }
- { name: Turn on encryption, href: encryption.md }
- { name: Monitor the workers, href: monitoring.md }
- { name: Save and resume, href: checkpoints.md }

- name: Concepts
- { name: How gossip averaging works, href: methods.md }
- { name: "Progress, data and the final merge", href: run.md }
- { name: Automatic decisions, href: decisions.md }
- { name: Reliability, href: reliability.md }
- { name: Comparison with other tools, href: comparison.md }
- { name: Security, href: ../SECURITY.md }
- { name: Architecture, href: architecture.md }
- { name: Adding a policy, href: adding-a-policy.md }

- name: Reference
- { name: Configuration, href: configuration.md }
- { name: Command line, href: cli.md }
- { name: TorchSharp, href: torchsharp.md }
- { name: Wire protocol, href: protocol.md }
- { name: Shared memory, href: protocol-shared-memory.md }
- { name: Golden frames, href: ../tests/vectors/README.md }

- name: Results
- { name: Measurements, href: results.md }
- { name: Benchmarks, href: ../benchmarks/README.md }

- name: API
- { name: Dpwa, uid: Dpwa }
- { name: Dpwa.Data, uid: Dpwa.Data }
- { name: Dpwa.TorchSharp, uid: Dpwa.TorchSharp }
- { name: Dpwa.Simulation, uid: Dpwa.Simulation.Training }

- name: Project
- { name: Contributing, href: ../CONTRIBUTING.md }
- { name: Changelog, href: ../CHANGELOG.md }
