using TorchSharp.Modules;

namespace Dpwa.TorchSharp.Binding;

/// <summary>Detects a loop that has kept its <c>optimizer.step()</c> beside <see cref="DpwaTraining.Step(double, long)"/>.</summary>
/// <remarks>
/// TorchSharp's optimizers have no hooks, so this samples some weights around Dpwa's own calls. A correct loop may change weights too,
/// when it clamps, decays or loads them, but only a second step on the same gradient repeats Dpwa's update. Reading a weight allocates
/// memory and waits for the GPU, so only the first steps are checked.
/// </remarks>
internal sealed class DoubleStepCheck(OptimizerHelper[] optimizers)
{
    private const int CheckedSteps = 16;

    /// <summary>A single match may be chance, as when the program loads weights.</summary>
    private const int SteadySteps = 4;

    private readonly Updates[] _updates = [.. optimizers.Select(optimizer => new Updates(optimizer))];
    private int _steps;
    private int _matchesInRow;

    private bool IsOver => _steps >= CheckedSteps;

    /// <summary>Call it before Dpwa steps an optimizer.</summary>
    public void BeforeOptimizer()
    {
        if (!IsOver)
            Array.ForEach(_updates, updates => updates.AddToProgram());
    }

    /// <summary>Call it after Dpwa has stepped an optimizer. All are read, because optimizers may share parameters.</summary>
    public void AfterOptimizer()
    {
        if (!IsOver)
            Array.ForEach(_updates, updates => updates.AddToDpwa());
    }

    /// <summary>Call it at the end of a step, before the model is averaged.</summary>
    /// <param name="rateFactor">The factor by which Dpwa has scaled the learning rate in its own calls.</param>
    /// <exception cref="InvalidOperationException">The program steadily steps an optimizer itself.</exception>
    public void BeforeExchange(double rateFactor)
    {
        if (IsOver)
            return;
        Array.ForEach(_updates, updates => updates.AddToProgram());
        _matchesInRow = HasProgramStepped(rateFactor) ? _matchesInRow + 1 : 0;
        if (_matchesInRow >= SteadySteps)
        {
            throw new InvalidOperationException(
                "The loop calls optimizer.step() as well as training.Step, so the optimizer steps twice for each gradient. Remove "
                    + "optimizer.step(): training.Step calls it for you.");
        }
    }

    /// <summary>Call it after the model has been averaged, which is a change by neither side.</summary>
    public void AfterExchange()
    {
        if (IsOver)
            return;
        Array.ForEach(_updates, updates => updates.BeginStep());
        _steps++;
    }

    private bool HasProgramStepped(double rateFactor)
    {
        // If the program clears the gradients after its own step, it leaves nothing for Dpwa's.
        if (_updates.All(updates => updates.IsDpwaIdle))
            return _updates.Any(updates => updates.HasProgramChanged && updates.HasLearningRate);
        return _updates.Any(updates => updates.DoesProgramRepeatDpwa(rateFactor));
    }

    /// <summary>The changes to some of an optimizer's weights in the current step, by who has made them.</summary>
    private sealed class Updates(OptimizerHelper optimizer)
    {
        private const int MaxTensors = 16;

        /// <summary>With momentum, the second step on a gradient turns a little further towards it.</summary>
        private const double MinCosine = 0.8;

        /// <summary>A smaller change, relative to Dpwa's, is no optimizer step, even if it has the same direction.</summary>
        private const double MinRelativeSize = 0.5;

        private Parameter[] _sampled = [];
        private double[] _weights = [];
        private double[] _byProgram = [];
        private double[] _byDpwa = [];
        private double[] _byDpwaBefore = [];

        public bool IsDpwaIdle => Norm(_byDpwa) == 0;

        public bool HasProgramChanged => Norm(_byProgram) > 0;

        public bool HasLearningRate => optimizer.ParamGroups.Any(group => group.LearningRate > 0);

        public void BeginStep()
        {
            if (_sampled is [])
                _sampled = ChooseTensors();
            _weights = Read();
            _byDpwaBefore = _byDpwa;
            _byDpwa = new double[_weights.Length];
            _byProgram = new double[_weights.Length];
        }

        public void AddToProgram() => AddChangeTo(_byProgram);

        public void AddToDpwa() => AddChangeTo(_byDpwa);

        /// <summary>A call that follows Dpwa's repeats the update of the step before.</summary>
        public bool DoesProgramRepeatDpwa(double rateFactor) => Repeats(_byDpwa, rateFactor) || Repeats(_byDpwaBefore, rateFactor);

        private static double Dot(double[] one, double[] other) => one.Zip(other, (x, y) => x * y).Sum();

        private static double Norm(double[] values) => Math.Sqrt(Dot(values, values));

        private bool Repeats(double[] update, double rateFactor)
        {
            double unscaledSize = Norm(update) / Math.Max(1, rateFactor);
            bool isLargeEnough = Norm(_byProgram) > MinRelativeSize * unscaledSize;
            bool isParallel = Dot(_byProgram, update) > MinCosine * Norm(_byProgram) * Norm(update);
            return isLargeEnough && isParallel;
        }

        private void AddChangeTo(double[] sum)
        {
            double[] weights = Read();
            if (weights.Length != _weights.Length)
                return; // The model has replaced a parameter. A warning says so.
            for (int i = 0; i < weights.Length; i++)
                sum[i] += weights[i] - _weights[i];
            _weights = weights;
        }

        private Parameter[] ChooseTensors()
        {
            Parameter[] trained = [.. optimizer.parameters().Where(parameter => !parameter.IsInvalid && parameter.requires_grad)];
            int stride = trained.Length / MaxTensors + 1;
            return [.. trained.Where((_, index) => index % stride == 0)];
        }

        private double[] Read() => [.. _sampled.Where(tensor => !tensor.IsInvalid).SelectMany(tensor => FrozenWatch.Sample(tensor) ?? [])];
    }
}
