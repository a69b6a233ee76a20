namespace Dpwa.Tests.Digits;

/// <summary>Thrown for an invalid option or file. The message is shown to the user.</summary>
internal sealed class DigitsException(string message, Exception? inner = null) : Exception(message, inner);
