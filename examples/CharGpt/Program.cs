// Trains a small character-level GPT with several workers that average their models. The lines that distribute the
// training are in Training/Trainer.cs, marked [dpwa 1 of 3] to [dpwa 3 of 3].
//
// Four workers on this machine (prints their validation loss, and that of one worker alone for comparison):
//   dotnet run -c Release --project examples/CharGpt
//
// With one exchange every 10 steps, and a sample of generated text:
//   dotnet run -c Release --project examples/CharGpt -- --exchange-every 10 --sample 400
//
// The workers of dpwa.yaml, each on its own CPUs:
//   dpwa run -- dotnet examples/CharGpt/bin/Release/net10.0/CharGpt.dll
//
// Exit codes: 0 trained; 1 failed; 2 invalid option, configuration or text, or port in use; 130 stopped by Ctrl-C or
// SIGTERM.
using Dpwa;
using Dpwa.Examples.CharGpt;
using Dpwa.Examples.CharGpt.Cluster;
using Dpwa.Examples.CharGpt.Model;
using Dpwa.Examples.CharGpt.Text;
using Dpwa.Examples.CharGpt.Training;

return await CommandLine.RunAsync(args, async (settings, display) =>
{
    var corpus = Corpus.Load(settings.Data);
    if (settings.ConfigFile is null)
        await new ClusterRun(settings, display, corpus).RunAsync(StopSignal.Token);
    else
        RunWorker(settings, display, corpus, StopSignal.Token);
});

static void RunWorker(Settings settings, Display display, Corpus corpus, CancellationToken interrupted)
{
    DpwaOptions cluster = DpwaOptions.Load(settings.ConfigFile!) with { LoggerFactory = display.Loggers };
    using Gpt net = settings.CreateModel(corpus.Tokenizer.Count);
    var trainer = new Trainer(settings, corpus, DataShard.Of(cluster, settings.Name!));
    WorkerSummary summary = trainer.Run(settings.Name!, net, cluster, display.Say, interrupted);
    display.Show(summary);
    display.ShowSample(net, corpus, settings);
}
