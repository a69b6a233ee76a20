// A worker for tests of whole clusters. It trains next to nothing, and prints one line per step until it is told to stop.
// Its arguments choose what it does:
//   [STEPS]
//   mix LENGTH [PAUSE_MS]
//   endless [handled]
//   learn [PAUSE_MS]
//   teach STEPS
//   read SAMPLES BATCH_SIZE SEED
//   save PATH
//   hoard SAMPLES [waits]
//   member END_FILE
//   trial TARGETS [FATE]
//   starved SETTINGS FOLDER
using System.Globalization;
using System.Runtime.InteropServices;
using Dpwa;
using Dpwa.TestWorker;

switch (args)
{
    case ["endless", .. var handled]:
        // Like a .NET host: the handler cancels the signal, and the program exits later.
        using (handled is [] ? null : PosixSignalRegistration.Create(PosixSignal.SIGTERM, static context =>
        {
            context.Cancel = true;
            _ = Task.Delay(500).ContinueWith(static _ => Environment.Exit(3), TaskScheduler.Default);
        }))
            Endless.Run();
        return;

    case ["starved", var settings, var folder]:
        Starved.Run(settings, folder);
        return;

    case ["member", var endFile]:
        Member.Run(endFile);
        return;

    case ["read", var samples, var batchSize, var seed]:
        Reader.Run(Number(samples), Number(batchSize), Number(seed));
        return;

    case ["trial", var targets, .. var fate]:
        Environment.ExitCode = Trial.Run([.. targets.Split(',').Select(Number)], fate.FirstOrDefault());
        return;

    case ["hoard", var samples, .. var fate]:
        Hoarder.Run(Number(samples), waits: fate is ["waits"]);
        return;

    case ["save", var path]:
        Saver.Run(path);
        return;
}

string name = Environment.GetEnvironmentVariable("DPWA_NAME") ?? throw new InvalidOperationException("DPWA_NAME is not set.");
string config = Environment.GetEnvironmentVariable("DPWA_CONFIG") ?? throw new InvalidOperationException("DPWA_CONFIG is not set.");
var options = DpwaOptions.Load(config);
if (args is ["learn", .. var learning])
{
    var pause = TimeSpan.FromMilliseconds(learning is [var own] ? Number(own) : 100);
    // Several workers in one process, each on its own thread.
    string[] names = name.Split(',');
    ThreadPool.SetMinThreads(names.Length + Environment.ProcessorCount, Environment.ProcessorCount);
    await Task.WhenAll(names.Select(one => Task.Run(() => Learner.RunAsync(one, options, pause))));
}
else if (args is ["teach", var lessons])
{
    await Specialist.RunAsync(name, options, Number(lessons));
}
else
{
    string[] mixing = args is ["mix", .. var given] ? given : ["4096"];
    var mixer = new Mixer(name, Number(mixing[0]));
    // The pause stands for the rest of a step's work. Without it, the machine would do nothing but print.
    var pause = TimeSpan.FromMilliseconds(mixing is [_, var own] ? Number(own) : 20);
    await mixer.RunAsync(options, args is [var count] ? Number(count) : int.MaxValue, pause);
}

LineLogs.Say("ended");

static int Number(string text) => int.Parse(text, CultureInfo.InvariantCulture);
