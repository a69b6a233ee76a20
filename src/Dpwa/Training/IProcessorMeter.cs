using Dpwa.Membership;

namespace Dpwa.Training;

/// <summary>Measures the processors of a real worker. Simulated workers have none.</summary>
internal interface IProcessorMeter
{
    /// <summary>Starts to measure, at the first step.</summary>
    void Start();

    /// <summary>Returns the processors, with their load during the time that has elapsed since <see cref="Start"/>.</summary>
    Processors Read(TimeSpan elapsed);
}
