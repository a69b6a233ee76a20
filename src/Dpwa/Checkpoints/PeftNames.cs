using System.Text.RegularExpressions;

namespace Dpwa.Checkpoints;

/// <summary>Converts the names of a model's tensors into those that Hugging Face's PEFT saves.</summary>
/// <remarks>
/// In a model, they contain the name of the adapter, as <c>q_proj.lora_A.default.weight</c> does. PEFT's files leave that out, and PEFT
/// loads nothing from a file that has it.
/// </remarks>
internal static partial class PeftNames
{
    /// <summary>The key of the metadata with the adapter's name, in a file whose names have been converted.</summary>
    public const string AdapterKey = "dpwa.adapter";

    /// <summary>Returns the name of the adapter that tensors belong to; null if there is none, or one file cannot hold them.</summary>
    public static string? FindAdapter(IReadOnlyCollection<string> names)
    {
        string[] adapters =
        [
            .. names.Select(name => TensorOfAdapter().Match(name))
                .Where(match => match.Success)
                .Select(match => match.Groups["adapter"].Value)
                .Distinct(),
        ];
        if (adapters is not [var adapter])
            return null;
        bool staysUnique = names.Select(name => Saved(name, adapter)).Distinct().Count() == names.Count;
        return staysUnique ? adapter : null;
    }

    /// <summary>Returns the name of a tensor in the file of an adapter. Without an adapter, it stays as it is.</summary>
    public static string Saved(string name, string? adapter)
    {
        Match match = TensorOfAdapter().Match(name);
        if (!match.Success || match.Groups["adapter"].Value != adapter)
            return name;

        string module = name[..match.Index];
        string part = match.Groups["part"].Value;
        string rest = name[(match.Index + match.Length)..];
        return part switch
        {
            // A copy of a module, such as a new classifier, has the names of the original.
            "modules_to_save" => module + rest,
            "lora_magnitude_vector" when rest.StartsWith(".weight", StringComparison.Ordinal) =>
                $"{module}.{part}{rest[".weight".Length..]}",
            _ => $"{module}.{part}{rest}",
        };
    }

    /// <summary>The parts of LoRA, AdaLoRA, IA³, LoHa, LoKr, OFT, BOFT and VeRA, trainable tokens, and copied modules.</summary>
    [GeneratedRegex(
        @"\.(?<part>modules_to_save|trainable_tokens_delta|lora_(embedding_)?[ABE]|lora_magnitude_vector|ia3_l|hada_[tw]\w+|lokr_[tw]\w+"
        + @"|b?oft_[Rrs]|vera_lambda_[bd])\.(?!(weight|bias)(\.ema\d*)?$|ema\d*$)(?<adapter>[^.]+)")]
    private static partial Regex TensorOfAdapter();
}
