using System.Globalization;
using Dpwa.Monitoring;
using Microsoft.Extensions.Logging;

namespace Dpwa.Tests.Support;

/// <summary>A recorded log message. Tests assert its event and values, so that its wording is free to change.</summary>
internal sealed class LogEntry(string eventName, LogLevel level, IReadOnlyDictionary<string, object?> values, string text)
{
    /// <summary>The name of the method in <see cref="LogMessages"/>.</summary>
    public string Event => eventName;

    public bool IsWarning => level >= LogLevel.Warning;

    /// <summary>The value of a placeholder, as text. An unknown name throws, so that a negative assertion cannot go stale.</summary>
    public string this[string name] => Format(values[name]);

    /// <summary>Returns true if the entry is of this event and has these values; otherwise, false.</summary>
    public bool Is(string expectedEvent, params (string Name, object? Value)[] expected) =>
        Event == expectedEvent && expected.All(pair => this[pair.Name] == Format(pair.Value));

    /// <summary>Asserts that the entry is of this event and has these values, and returns it.</summary>
    public LogEntry AssertIs(string expectedEvent, params (string Name, object? Value)[] expected)
    {
        Assert.True(Is(expectedEvent, expected), $"Expected {expectedEvent} {string.Join(' ', expected)}, but found {this}");
        return this;
    }

    public override string ToString() => $"{Event}: {text}";

    private static string Format(object? value) => string.Create(CultureInfo.InvariantCulture, $"{value}");
}
