using Dpwa.Checkpoints;

namespace Dpwa.Tests.Checkpoints;

public sealed class PeftNamesTests
{
    /// <summary>Apart from those of the moving averages, the saved names are from PEFT's <c>get_peft_model_state_dict</c>.</summary>
    [Theory]
    [InlineData("q.lora_A.default.weight", "q.lora_A.weight")]
    [InlineData("q.lora_B.policy.bias", "q.lora_B.bias")]
    [InlineData("q.lora_E.default", "q.lora_E")]
    [InlineData("q.lora_magnitude_vector.default.weight", "q.lora_magnitude_vector")]
    [InlineData("tokens.lora_embedding_A.default", "tokens.lora_embedding_A")]
    [InlineData("tokens.token_adapter.trainable_tokens_delta.default", "tokens.token_adapter.trainable_tokens_delta")]
    [InlineData("head.modules_to_save.default.dense.weight", "head.dense.weight")]
    [InlineData("q.ia3_l.default", "q.ia3_l")]
    [InlineData("q.hada_w1_a.default", "q.hada_w1_a")]
    [InlineData("q.lokr_w2.default", "q.lokr_w2")]
    [InlineData("q.oft_R.default.weight", "q.oft_R.weight")]
    [InlineData("q.boft_s.default", "q.boft_s")]
    [InlineData("q.vera_lambda_b.default", "q.vera_lambda_b")]
    [InlineData("q.lora_A.default.weight.ema", "q.lora_A.weight.ema")]
    [InlineData("q.lora_magnitude_vector.default.weight.ema2", "q.lora_magnitude_vector.ema2")]
    public void A_saved_name_lacks_that_of_the_adapter(string live, string saved)
    {
        string? adapter = PeftNames.FindAdapter([live, "norm.bias"]);

        Assert.Equal((saved, "norm.bias"), (PeftNames.Saved(live, adapter), PeftNames.Saved("norm.bias", adapter)));
    }

    [Theory]
    [InlineData("q.lora_A.weight", "q.lora_A.weight.ema", "q.lora_B.bias")]
    [InlineData("q.lora_A", "q.lora_A.ema", "experts.default.weight")]
    [InlineData("q.lora_A.policy.weight", "k.lora_A.value.weight")]
    [InlineData("head.modules_to_save.default.weight", "head.weight")]
    public void Tensors_that_are_not_those_of_one_adapter_keep_their_names(params string[] names) =>
        Assert.Null(PeftNames.FindAdapter(names));

    [Fact]
    public void Another_adapter_of_a_model_keeps_its_names() =>
        Assert.Equal("q.lora_A.reference.weight", PeftNames.Saved("q.lora_A.reference.weight", "default"));
}
