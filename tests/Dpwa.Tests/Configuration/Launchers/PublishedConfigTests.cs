using Dpwa.Configuration.Launchers;
using Dpwa.Tests.Shared;

namespace Dpwa.Tests.Configuration.Launchers;

/// <summary>Tests the file with which commands find the workers that a launcher has started.</summary>
public sealed class PublishedConfigTests : IDisposable
{
    private const string Step =
        "SLURM_LOCALID=0 SLURM_STEP_NUM_TASKS=2 SLURM_STEP_NODELIST=a[1-2] SLURM_STEP_TASKS_PER_NODE=1(x2) SLURM_JOB_ID=4711 "
            + "SLURM_STEP_ID=0";

    private readonly TemporaryFolder _directory = new();

    public void Dispose() => _directory.Dispose();

    [Fact]
    public void The_first_worker_keeps_a_run_file_until_it_exits()
    {
        Assert.Null(Find($"{Step} SLURM_NODEID=1").RunFile);
        WorkerInfo first = Find($"{Step} SLURM_NODEID=0");
        using (PublishedConfig.TryWrite(first.RunFile, first.Options with { ExchangeEvery = 7, ClusterKey = new("cluster.key") }))
        {
            string newest = PublishedConfig.Newest(_directory.Location)!;
            Assert.Equal(Path.Combine(_directory.Location, ".dpwa", "slurm-4711-0.yaml"), newest);
            var read = DpwaOptions.Load(newest);
            Assert.Equal(first.Options.Workers.Select(node => node.Address), read.Workers.Select(node => node.Address));
            Assert.Equal((7, Path.GetFullPath("cluster.key")), (read.ExchangeEvery, read.ClusterKey?.File));
        }

        Assert.Null(PublishedConfig.Newest(_directory.Location));
    }

    [Fact]
    public void The_file_names_the_discovery_folder_and_stays_until_that_is_removed()
    {
        WorkerInfo place = Find("OMPI_COMM_WORLD_RANK=2 OMPI_COMM_WORLD_SIZE=4 PMIX_NAMESPACE=115");
        string folder = Path.Combine(_directory.Location, ".dpwa", "115");
        PublishedConfig file = PublishedConfig.TryWrite(place.RunFile, place.Options)!;
        Assert.Equal(folder, DpwaOptions.Load(PublishedConfig.Newest(_directory.Location)!).Discovery?.Folder);

        // The file stays until the last worker has removed the folder.
        Directory.CreateDirectory(folder);
        file.Dispose();
        Assert.NotNull(PublishedConfig.Newest(_directory.Location));
        Directory.Delete(folder);
        file.Dispose();
        Assert.Null(PublishedConfig.Newest(_directory.Location));
    }

    [Fact]
    public void The_file_of_a_killed_run_is_ignored()
    {
        WorkerInfo place = Find("OMPI_COMM_WORLD_RANK=2 OMPI_COMM_WORLD_SIZE=4 PMIX_NAMESPACE=115");
        PublishedConfig.TryWrite(place.RunFile, place.Options);
        string worker = Path.Combine(Directory.CreateDirectory(place.Options.Discovery!.Folder!).FullName, "rank2@127.0.0.1@24000");
        File.WriteAllText(worker, "");
        DateTime before = File.GetLastWriteTimeUtc(worker) - TimeSpan.FromHours(1);

        File.SetLastWriteTimeUtc(place.RunFile!, before);
        Assert.NotNull(PublishedConfig.Newest(_directory.Location));
        File.SetLastWriteTimeUtc(worker, before);
        Assert.Null(PublishedConfig.Newest(_directory.Location));
    }

    [Fact]
    public void An_unwritable_folder_is_not_an_error()
    {
        File.WriteAllText(Path.Combine(_directory.Location, ".dpwa"), "");
        Assert.Null(PublishedConfig.TryWrite(Find($"{Step} SLURM_NODEID=0").RunFile, new DpwaOptions()));
    }

    private WorkerInfo Find(string environment) => LaunchedTaskTests.Find(environment, _directory.Location);
}
