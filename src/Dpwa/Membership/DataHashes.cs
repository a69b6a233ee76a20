namespace Dpwa.Membership;

/// <summary>A hash of those parts of something that were equal in two local reads. <c>default</c> means that none were.</summary>
/// <param name="Parts">A hash of the names and types of these parts.</param>
/// <param name="Values">A hash of their values.</param>
internal readonly record struct StableHash(uint Parts, uint Values)
{
    public static StableHash From(Schema.StableHash? fields) => fields is null ? default : new StableHash(fields.Parts, fields.Values);

    public Schema.StableHash ToSchema() => new() { Parts = Parts, Values = Values };

    /// <summary>Returns true if another worker has hashed the same parts, and their values differ; otherwise, false.</summary>
    public bool Contradicts(StableHash other) => Parts != 0 && Parts == other.Parts && Values != other.Values;
}

/// <summary>Hashes by which workers compare their data and the tensors that they do not average. 0 is unknown.</summary>
/// <param name="FirstBatches">The inputs of the first steps, which should differ.</param>
/// <param name="Order">The order of the samples that the workers divide, which should be equal.</param>
/// <param name="Content">The first items of a stream; <c>default</c> if it differs each time it is read.</param>
/// <param name="Frozen">The tensors that are neither trained nor averaged, which should be equal.</param>
internal readonly record struct DataHashes(uint FirstBatches, uint Order, StableHash Content = default, StableHash Frozen = default)
{
    public static DataHashes From(Schema.DataHashes? fields)
    {
        if (fields is null)
            return default;
        return new DataHashes(fields.FirstBatches, fields.Order, StableHash.From(fields.Content), StableHash.From(fields.Frozen));
    }

    public Schema.DataHashes ToSchema() =>
        new() { FirstBatches = FirstBatches, Order = Order, Content = Content.ToSchema(), Frozen = Frozen.ToSchema() };
}
