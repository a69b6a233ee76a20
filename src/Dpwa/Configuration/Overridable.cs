namespace Dpwa.Configuration;

/// <summary>An option whose default depends on another option. Only the value counts for equality.</summary>
/// <param name="Value">The value in effect.</param>
/// <param name="IsExplicit">true if the user has set it; false if it is a default.</param>
internal readonly record struct Overridable<T>(T Value, bool IsExplicit = false)
    where T : struct
{
    /// <summary>Returns the option with another default.</summary>
    public Overridable<T> OrDefault(T value) => IsExplicit ? this : new(value);

    public bool Equals(Overridable<T> other) => Value.Equals(other.Value);

    public override int GetHashCode() => Value.GetHashCode();
}
