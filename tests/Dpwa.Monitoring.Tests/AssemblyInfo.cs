// The whole process shares one meter, so tests that count workers or attributes must not run in parallel.
[assembly: Xunit.v3.Parallelization(Mode = Xunit.Sdk.ParallelMode.None)]
