// Commands run in this process, which has one console and one working directory. So tests do not run in parallel.
[assembly: Xunit.v3.Parallelization(Mode = Xunit.Sdk.ParallelMode.None)]
