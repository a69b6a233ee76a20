// Measures how well a model learns with several workers: with gossip averaging, with an all-reduce, and with rivals for slow links.
//
//   dotnet run -c Release --project benchmarks/learning -- [TABLES] [OPTIONS]
//
//   sizes labels                                  runs what these tables lack in the results, then prints them
//   (no table)                                    the same for all tables
//   transformer --workers 4 --links 8 128         only these cells of the main table
//   --methods alone SparseLoCo                    only these methods
//   --seeds 1                                     runs each training once
//   --check                                       runs a short training as in CI; exits with 1 if it learns too slowly
//
// All times are virtual, so a busy machine changes nothing. After a change to the averaging, delete the lines of
// Dpwa from transformer.csv, and those of ad-psgd and sparse from results.csv. Several processes may share these files.
// ../learning.py draws the picture.
using System.CommandLine;
using Dpwa.Benchmarks.Learning;
using Dpwa.Benchmarks.Learning.Transformer;
using static TorchSharp.torch;

string[] names = [LinkTable.Name, SizeTable.Name, LabelTable.Name, OutageTable.Name];
Argument<string[]> chosen = new("tables") { Description = $"The tables: {string.Join(", ", names)}", DefaultValueFactory = _ => names };
chosen.AcceptOnlyFromAmong(names);
Option<string> directory = new("--directory")
{
    Description = "The directory with the data sets: cifar10-ci and tinyshakespeare (see benchmarks/README.md)",
    DefaultValueFactory = _ => "data",
};
Option<int> seeds = new("--seeds") { Description = "How often each training runs", DefaultValueFactory = _ => 3 };
Option<string> folder = new("--results")
{
    Description = "The directory of the results: results.csv and transformer.csv",
    DefaultValueFactory = _ => "benchmarks/learning",
};
Option<int[]> workers = new("--workers")
{
    Description = "Table transformer: only these numbers of workers",
    DefaultValueFactory = _ => [4, 8, 16],
    AllowMultipleArgumentsPerToken = true,
};
Option<int[]> links = new("--links")
{
    Description = "Table transformer: only the links that the model crosses in so many steps",
    DefaultValueFactory = _ => [8, 128, 512, 2048],
    AllowMultipleArgumentsPerToken = true,
};
Option<string[]> methods = new("--methods")
{
    Description = "Only these methods; the table labels always has the all-reduce",
    DefaultValueFactory = _ => LinkTable.Methods,
    AllowMultipleArgumentsPerToken = true,
};
methods.AcceptOnlyFromAmong(LinkTable.Methods);
Option<bool> check = new("--check") { Description = "Run a short training, and fail if gossip averaging needs more steps than it should" };

set_num_threads(1);
var root = new RootCommand("Measures how well a model learns with several workers.")
{
    chosen, directory, seeds, folder, workers, links, methods, check,
};
root.SetAction(parsed =>
{
    if (parsed.GetValue(check))
        return Check.Run();

    string results = parsed.GetValue(folder)!, data = parsed.GetValue(directory)!;
    string[] compared = parsed.GetValue(methods)!;
    var study = new Study(Path.Combine(results, "transformer.csv"), data, parsed.GetValue(seeds));
    foreach (string table in parsed.GetValue(chosen)!)
    {
        Console.WriteLine(table switch
        {
            LinkTable.Name => LinkTable.Run(study, parsed.GetValue(workers)!, parsed.GetValue(links)!, compared),
            SizeTable.Name => SizeTable.Run(study, compared),
            OutageTable.Name => OutageTable.Run(data, parsed.GetValue(seeds)),
            _ => LabelTable.Run(Path.Combine(results, "results.csv"), data, parsed.GetValue(seeds), compared.Contains(Recipe.Gossip)),
        });
    }

    return 0;
});
return root.Parse(args).Invoke();
