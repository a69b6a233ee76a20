using System.Net;
using Dpwa.Tests.Shared;
using Dpwa.Tests.Support;
using Dpwa.TorchSharp.Tests.Support;
using Dpwa.Transport.Sockets;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;
using TorchSharp.Modules;
using static TorchSharp.torch;

namespace Dpwa.TorchSharp.Tests;

public sealed class CancellationTests : IDisposable
{
    private readonly TemporaryFolder _folder = new();
    private readonly RecordingLogs _logs = new();

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public void A_canceled_worker_leaves_both_loops_and_resumes_with_the_next_batch(bool breaks)
    {
        List<int> trained = [];

        Assert.Equal((RunOutcome.Incomplete, true, -7), Train(cancelAt: 7));
        Assert.Equal((RunOutcome.Left, false, -7), Train(cancelAt: 7));
        Assert.Equal((RunOutcome.Completed, true, -15), Train(cancelAt: null));
        Assert.Equal(Enumerable.Range(0, 15), trained);

        (RunOutcome, bool HasSaved, float Weight) Train(int? cancelAt)
        {
            using var source = new CancellationTokenSource();
            using Linear net = nn.Linear(1, 1).Filled(0);
            using SGD optimizer = optim.SGD(net.parameters(), 1);
            using var training = DpwaTraining.Join<int>(net, optimizer, [0, 1, 2, 3, 4], epochs: 3, cancellationToken: source.Token);
            if (File.Exists(_folder["checkpoint"]))
                TorchCheckpoint.Load(_folder["checkpoint"], training);
            net.bias!.sum().backward();
            CancelIf(true);
            foreach (int epoch in training.Epochs)
            {
                foreach (int batch in training.Loader.TakeWhile(_ => !CancelIf(breaks)))
                {
                    trained.Add(5 * epoch + batch);
                    training.Step();
                    CancelIf(!breaks);
                }
            }

            TorchCheckpoint.Save(_folder["checkpoint"], training);
            MergeResult result = training.Finish();
            return (result.Summary.Outcome, result.Save(_folder["model"], path => net.save(path)) is not null, net.bias.item<float>());

            bool CancelIf(bool isNow)
            {
                if (isNow && trained.Count == cancelAt)
                    source.Cancel();
                return source.IsCancellationRequested;
            }
        }
    }

    [Fact]
    public async Task Hosted_workers_join_by_a_token_and_log_to_their_host_and_the_last_one_that_stops_saves()
    {
        var token = new TaskCompletionSource<string>(TaskCreationOptions.RunContinuationsAsynchronously);
        Task<DpwaRendezvous> inviting = DpwaRendezvous.InviteAsync(2, token.SetResult, FreeAddress(), configure: Logged);
        using var guest = new Service(new() { Token = await token.Task, LoggerFactory = _logs }, _folder["model"]);
        using IHost second = await StartAsync(guest);
        DpwaRendezvous run = await inviting;
        using var inviter = new Service(new() { Worker = run.Worker }, _folder["model"]);
        using IHost first = await StartAsync(inviter);
        await Task.WhenAll(guest.HasAveraged, inviter.HasAveraged);

        await second.StopAsync();
        Assert.Equal((RunOutcome.Left, false), (guest.Outcome, File.Exists(_folder["model"])));
        await first.StopAsync();
        await run.DisposeAsync();

        Assert.Equal((RunOutcome.Incomplete, true), (inviter.Outcome, File.Exists(_folder["model"])));
        Assert.Equal(2, _logs.Of("Identified").Length);
        Assert.Empty(_logs.Of("TorchSharpIsUnprotected"));
    }

    [Fact]
    public async Task The_wait_for_a_rank_is_canceled()
    {
        using var source = new CancellationTokenSource();
        string token = Ranks.JoinToken.Create(2, null, Configuration.HostAndPort.TryParse(FreeAddress())!.Anyone).Encode();
        Task joining = DpwaRendezvous.JoinAsync(token, configure: Logged, cancellationToken: source.Token);
        await _logs.Logged("Rendezvous");

        await source.CancelAsync();

        await Assert.ThrowsAnyAsync<OperationCanceledException>(() => joining);
    }

    public void Dispose()
    {
        _folder.Dispose();
        _logs.Dispose();
    }

    private static string FreeAddress() => $"127.0.0.1:{FreePorts.FindRange(IPAddress.Any, 1)}";

    private static Task<IHost> StartAsync(Service service) => new HostBuilder()
        .ConfigureHostOptions(options => options.ShutdownTimeout = Timeout.InfiniteTimeSpan)
        .ConfigureServices(services => services.AddHostedService(_ => service)).StartAsync();

    private DpwaOptions Logged(DpwaOptions options) => options with { LoggerFactory = _logs };

    private sealed class Service(DpwaTrainingOptions options, string file) : BackgroundService
    {
        private readonly TaskCompletionSource _averaged = new(TaskCreationOptions.RunContinuationsAsynchronously);

        public Task HasAveraged => Task.WhenAny(_averaged.Task, ExecuteTask!).Unwrap();

        public RunOutcome Outcome { get; private set; }

        protected override Task ExecuteAsync(CancellationToken stoppingToken) =>
            Task.Factory.StartNew(() => Train(stoppingToken), TaskCreationOptions.LongRunning);

        private void Train(CancellationToken ct)
        {
            using Linear net = nn.Linear(1, 1).Filled(0);
            using SGD optimizer = optim.SGD(net.parameters(), 0.01);
            using var training = DpwaTraining.Join(net, optimizer, new int[1000], epochs: 1_000_000, steps: null, options, ct);
            foreach (int _ in training.Epochs.SelectMany(_ => training.Loader))
            {
                Thread.Sleep(5);
                if (training.Step(1).Outcome == UpdateOutcome.Averaged)
                    _averaged.TrySetResult();
            }

            training.Finish(ct).Save(file, path => net.save(path), ct);
            Outcome = training.Finish(ct).Summary.Outcome;
        }
    }
}
