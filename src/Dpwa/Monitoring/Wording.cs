namespace Dpwa.Monitoring;

/// <summary>The parts of the engine's messages that depend on the language of the user's program.</summary>
/// <remarks>
/// A message either uses words that hold for both languages, or takes the part that does not from <see cref="Current"/>. The messages
/// of the <c>dpwa</c> command and of a relay must hold for both, because those serve programs in either language.
/// </remarks>
internal sealed record Wording
{
    public static readonly Wording CSharp = new()
    {
        UpdateWait = "UpdateWait",
        StepCalls = "UpdateSend and UpdateWait",
        SharedLoops = "Batches(), or use DpwaTraining.Join",
        ModelWasReplaced = "ModelWasReplaced",
        Include = "DpwaTorchOptions.Include",
        Exclude = "DpwaTorchOptions.Exclude",
        OwnData = "set DivideData = false",
        LoadWeights = "DpwaCheckpoint.LoadWeights or TorchCheckpoint.LoadWeights",
        DdpRanks = "DdpRanks",
        ScaleLearningRate = "ScaleLearningRate",
        CausesOfOtherData = "a shuffle or split without a seed (such as new Random(), or shuffle: true in a reader of the TorchSharp "
            + "examples), or different or unsorted files",
        AdviceOnDataSize = ". Compare the files of both machines, since one may be missing or damaged",
        AdviceOnEmptyModel = " The constructor of a TorchSharp module must call RegisterComponents() at its end.",
    };

    public static readonly Wording Python = new()
    {
        UpdateWait = "update_wait()",
        StepCalls = "step()",
        SharedLoops = "steps() or batches(), or use dpwa.join()",
        ModelWasReplaced = "model_was_replaced",
        Include = "'include'",
        Exclude = "'exclude'",
        OwnData = "pass divide_data=False",
        LoadWeights = "dpwa.load_weights()",
        DdpRanks = "ddp_ranks",
        ScaleLearningRate = "scale_lr",
        CausesOfOtherData = "classes or files in the order of os.listdir(), glob() or a set (sort them), a split or shuffle without a "
            + "seed, different files, packing with another num_proc, or a stream with another num_workers",
        AdviceOnDataSize = ". Compare the files of both machines, since one may be missing or damaged. If the program packs text, also "
            + "use the same num_proc and a fixed date in the chat template",
        AdviceOnEmptyModel = "",
    };

    /// <summary>The wording for this process: <see cref="Python"/> once it has called the C interface.</summary>
    public static Wording Current { get; set; } = CSharp;

    /// <summary>The call that ends a step.</summary>
    public required string UpdateWait { get; init; }

    /// <summary>The calls that make a whole step.</summary>
    public required string StepCalls { get; init; }

    /// <summary>The loops that end on all workers together, after "iterate over".</summary>
    public required string SharedLoops { get; init; }

    public required string ModelWasReplaced { get; init; }

    public required string Include { get; init; }

    public required string Exclude { get; init; }

    /// <summary>The instruction that turns the sharding off.</summary>
    public required string OwnData { get; init; }

    public required string LoadWeights { get; init; }

    public required string DdpRanks { get; init; }

    public required string ScaleLearningRate { get; init; }

    public required string CausesOfOtherData { get; init; }

    /// <summary>The advice after the message that two data sets differ slightly in size; may be empty.</summary>
    public required string AdviceOnDataSize { get; init; }

    /// <summary>The advice after the message that a model has no parameters; may be empty.</summary>
    public required string AdviceOnEmptyModel { get; init; }

    /// <summary>Returns the user's name for a setting that workers compare. They exchange it under Python's name.</summary>
    public string NameOfSetting(string exchanged)
    {
        if (exchanged == Python.DdpRanks)
            return DdpRanks;
        return exchanged == Python.ScaleLearningRate ? ScaleLearningRate : exchanged;
    }
}
