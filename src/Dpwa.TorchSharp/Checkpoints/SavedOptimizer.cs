using System.Globalization;
using System.Reflection;
using Dpwa.Checkpoints;
using TorchSharp.Modules;
using static TorchSharp.torch;

namespace Dpwa.TorchSharp.Checkpoints;

/// <summary>
/// The state of an optimizer. Each public field of a parameter's state (<c>momentum_buffer</c>, <c>exp_avg</c>,
/// <c>step</c>, …) is a tensor named <c>dpwa.optimizer.PARAMETER.FIELD</c>, and the options of each group are texts.
/// Further optimizers have a number, as in <c>dpwa.optimizer1</c>.
/// </summary>
/// <remarks>
/// TorchSharp's own format for optimizers is not used: Python cannot read it, it loses element types and devices, and
/// loading a damaged file leaves the optimizer half changed.
/// </remarks>
internal sealed class SavedOptimizer
{
    private readonly string _prefix;
    private readonly string _kind;
    private readonly Dictionary<string, string> _parameterNamesByGroup = new(StringComparer.Ordinal);
    private readonly List<Option> _options = [];
    private readonly List<Field> _fields = [];
    private readonly List<Option> _loadedOptions = [];
    private Field[] _missingFields = [];

    /// <exception cref="ArgumentException">The optimizer's state has a field that is neither a tensor nor a
    /// number.</exception>
    public SavedOptimizer(OptimizerHelper optimizer, nn.Module net, int index)
    {
        _prefix = $"dpwa.optimizer{index:#}";
        _kind = optimizer.GetType().Name;
        ILookup<nint, string> names = net.named_parameters().ToLookup(named => named.parameter.Handle, named => named.name);
        using IEnumerator<OptimizerState> states = optimizer.state_dict().State.GetEnumerator();
        foreach ((int group, ParamGroup parameters) in optimizer.ParamGroups.Cast<ParamGroup>().Index())
        {
            var namesInGroup = new List<string>();
            foreach (Parameter parameter in parameters.Parameters)
            {
                string name = names[parameter.Handle].FirstOrDefault($"group{group}.{namesInGroup.Count}");
                namesInGroup.Add(name);
                states.MoveNext();
                AddFields(name, parameter, states.Current);
            }

            _parameterNamesByGroup.Add($"{_prefix}.group{group}.parameters", string.Join('\n', namesInGroup));
            _options.AddRange(Option.Of(parameters.Options, $"{_prefix}.group{group}"));
        }
    }

    public IEnumerable<KeyValuePair<string, string>> Texts =>
        [new(_prefix, _kind), .. _parameterNamesByGroup, .. _options.Select(option => KeyValuePair.Create(option.Name, option.Text))];

    /// <summary>The tensors to save. Some do not exist yet, such as a momentum before the first step.</summary>
    public IEnumerable<LiveTensor> Tensors => _fields.Where(present => present.Value is not null).Select(present => present.AsTensor());

    /// <summary>
    /// Returns the tensors to load, and rejects a file of another optimizer. Changes nothing: call
    /// <see cref="FinishLoading"/> after the tensors have been loaded.
    /// </summary>
    public IEnumerable<LiveTensor> Check(CheckpointFile file)
    {
        string? kind = file.Texts.GetValueOrDefault(_prefix);
        if (kind != _kind)
        {
            file.Refuse(kind is null ? "it was saved without an optimizer" : $"its optimizer is {kind}, not {_kind}");
            return [];
        }

        int groups = file.Texts.Keys.Count(name => name.StartsWith($"{_prefix}.group", StringComparison.Ordinal)
            && name.EndsWith(".parameters", StringComparison.Ordinal));
        bool hasSameGroups = groups == _parameterNamesByGroup.Count
            && _parameterNamesByGroup.All(group => file.Texts.GetValueOrDefault(group.Key) == group.Value);
        if (!hasSameGroups)
        {
            file.Refuse(
                "its optimizer has different parameters, or a different order or grouping of them. Before loading, unfreeze the layers "
                    + "that were trainable when it was saved, and create the same optimizer for them");
        }

        foreach (Option option in _options)
        {
            if (option.TryParse(file.Texts.GetValueOrDefault(option.Name), out object? value))
                _loadedOptions.Add(option with { Value = value });
            else
                file.Refuse($"it has no valid '{option.Name}'");
        }

        // The optimizer may have state that the file lacks, or the reverse, if only one of them has taken a step.
        HashSet<string> saved = [.. file.Tensors.Select(tensor => tensor.Name)];
        _missingFields = [.. _fields.Where(IsMissing)];
        return _fields.Where(field => !IsMissing(field)).Select(field => field.AsTensor());

        bool IsMissing(Field field) => field.IsTensor && !saved.Contains(field.Name);
    }

    /// <summary>Sets everything that is not a tensor.</summary>
    public void FinishLoading(bool loadsRates)
    {
        foreach (Field field in _missingFields)
            field.Clear();

        foreach (Option option in _loadedOptions)
        {
            if (loadsRates || !option.Name.EndsWith(".LearningRate", StringComparison.Ordinal))
                option.Set(option.Value);
        }
    }

    private void AddFields(string name, Parameter parameter, OptimizerState state)
    {
        Type[] storable = [typeof(Tensor), typeof(long), typeof(double)];
        foreach (FieldInfo field in state.GetType().GetFields())
        {
            if (!storable.Contains(field.FieldType))
            {
                throw new ArgumentException($"The optimizer {_kind} cannot be saved: its field '{field.Name}' is a "
                    + $"{field.FieldType.Name}, and checkpoints store only tensors and numbers.");
            }

            _fields.Add(new Field($"{_prefix}.{name}.{field.Name}", state, field, parameter));
        }
    }

    /// <summary>A field in the state of a parameter.</summary>
    private sealed record Field(string Name, OptimizerState State, FieldInfo Info, Tensor Parameter)
    {
        public bool IsTensor => Info.FieldType == typeof(Tensor);

        public object? Value => Info.GetValue(State);

        public void Clear()
        {
            (Value as Tensor)?.Dispose();
            Info.SetValue(State, null);
        }

        public LiveTensor AsTensor()
        {
            if (Info.FieldType == typeof(long))
                return AsScalar(StoredType.I64, () => BitConverter.GetBytes((long)Value!), bytes => BitConverter.ToInt64(bytes));
            if (Info.FieldType == typeof(double))
                return AsScalar(StoredType.F64, () => BitConverter.GetBytes((double)Value!), bytes => BitConverter.ToDouble(bytes));
            if (Value is Tensor present)
                return TorchTensors.Named(Name, present);

            // A new state tensor has the shape, type and device of its parameter.
            return TorchTensors.Named(Name, Parameter) with
            {
                Load = copy =>
                {
                    Tensor created = empty(Parameter.shape, Parameter.dtype, Parameter.device).DetachFromDisposeScope();
                    Info.SetValue(State, created);
                    TorchTensors.Named(Name, created).Load(copy);
                },
            };
        }

        private LiveTensor AsScalar(StoredType type, Func<byte[]> encode, Func<byte[], object> decode) => new(
            new StoredTensor(Name, type, []),
            copy => copy(encode()),
            copy =>
            {
                byte[] bytes = new byte[sizeof(long)];
                copy(bytes);
                Info.SetValue(State, decode(bytes));
            });
    }

    /// <summary>An option of a group that is a number or a Boolean, such as the learning rate.</summary>
    private sealed record Option(string Name, Type Type, object? Value, Action<object?> Set)
    {
        private readonly Type? _underlyingType = Nullable.GetUnderlyingType(Type);

        /// <summary>A text that parses back to the same value; empty for null.</summary>
        public string Text => Convert.ToString(Value, CultureInfo.InvariantCulture) ?? "";

        public static IEnumerable<Option> Of(OptimizerOptions options, string group)
        {
            IEnumerable<Option> fields = options.GetType().GetFields()
                .Select(field => new Option($"{group}.{field.Name}", field.FieldType, field.GetValue(options),
                    value => field.SetValue(options, value)));
            IEnumerable<Option> properties = options.GetType().GetProperties()
                .Select(property => new Option($"{group}.{property.Name}", property.PropertyType, property.GetValue(options),
                    value => property.SetValue(options, value)));
            return fields.Concat(properties).Where(option => (option._underlyingType ?? option.Type).IsPrimitive);
        }

        public bool TryParse(string? text, out object? value)
        {
            value = null;
            if (string.IsNullOrEmpty(text))
                return text is not null && _underlyingType is not null;
            try
            {
                value = Convert.ChangeType(text, _underlyingType ?? Type, CultureInfo.InvariantCulture);
                return true;
            }
            catch (Exception e) when (e is FormatException or OverflowException)
            {
                return false;
            }
        }
    }
}
