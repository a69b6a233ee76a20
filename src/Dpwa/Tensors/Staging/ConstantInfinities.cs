namespace Dpwa.Tensors.Staging;

/// <summary>
/// Hides infinities that are part of the initial model, such as −∞ in a parameter that masks an output. Peers see a
/// harmless finite value instead, and the local infinity is preserved until training makes it finite.
/// </summary>
internal sealed class ConstantInfinities
{
    private readonly List<(Piece Piece, int Index, float Value)> _values = [];

    /// <summary>Finds the values in a model before its first step, and makes a plan read them always.</summary>
    public ConstantInfinities(IParameterSet model, IEnumerable<Piece> loaded, CopyPlan plan)
    {
        foreach (Piece piece in loaded.Where(piece => !FiniteCopy.IsFinite(piece.In(model), piece.Tensor.Type)))
        {
            plan.AlwaysRead(piece);
            for (int i = 0; i < piece.Count; i++)
            {
                // A NaN parameter is an error rather than a constant, so leave it to be reported.
                float value = NarrowTypes.Get(piece.In(model), piece.Tensor.Type, i);
                if (float.IsInfinity(value) || (float.IsNaN(value) && piece.Tensor.Role != TensorRole.Parameter))
                    _values.Add((piece, i, value));
            }
        }
    }

    /// <summary>The first tensor with such values; null if there is none.</summary>
    public string? Tensor => _values.Count > 0 ? _values[0].Piece.Tensor.Name : null;

    /// <summary>Replaces the values: with 1 in a running variance, and with 0 elsewhere.</summary>
    public void Hide(IParameterSet model)
    {
        for (int i = _values.Count - 1; i >= 0; i--)
        {
            (Piece piece, int index, _) = _values[i];
            if (float.IsFinite(NarrowTypes.Get(piece.In(model), piece.Tensor.Type, index)))
                _values.RemoveAt(i);
            else
                NarrowTypes.Set(piece.In(model), piece.Tensor.Type, index, IsVariance(piece.Tensor) ? 1 : 0);
        }
    }

    /// <summary>Puts the values back.</summary>
    public void Restore(IParameterSet model)
    {
        foreach ((Piece piece, int index, float value) in _values)
            NarrowTypes.Set(piece.In(model), piece.Tensor.Type, index, value);
    }

    private static bool IsVariance(TensorInfo tensor) =>
        tensor.Role != TensorRole.Parameter && tensor.Name.EndsWith("var", StringComparison.Ordinal);
}
