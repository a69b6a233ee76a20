namespace Dpwa;

/// <summary>Waits until a condition on the worker holds. Returns false if it does not within the limit.</summary>
internal delegate ValueTask<bool> WaitUntil(Func<bool> holds, TimeSpan limit);
