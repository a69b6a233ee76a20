// Demonstrates Dpwa with one command. Four workers on this machine train LeNet together, although each one sees only
// some of the ten classes. For comparison, they then train for the same number of steps without averaging. The training
// loop is in Worker.cs.
//
// Expect an accuracy of about 90 % together and 25 % alone, in less than two minutes:
//   dotnet run -c Release --project examples/Demo
//
// Print the result as one JSON object on standard output:
//   dotnet run -c Release --project examples/Demo -- --json

using Dpwa;
using Dpwa.Examples.Demo;

try
{
    var options = DemoOptions.Parse(args);
    if (options.ShowHelp)
    {
        Console.WriteLine(DemoOptions.Help);
        return 0;
    }

    return options.Worker is null ? await new DemoRun(options).RunAsync() : Worker.Run(options);
}
catch (Exception e) when (e is ArgumentException or DpwaException or WorkerFailedException)
{
    Console.Error.WriteLine(e.Message);
    return e is WorkerFailedException ? 1 : 2;
}
