using System.Collections.Concurrent;
using System.Linq.Expressions;
using System.Reflection;
using System.Runtime.CompilerServices;
using Dpwa.Model;
using static TorchSharp.torch;

namespace Dpwa.TorchSharp.Binding;

/// <summary>
/// A field of an optimizer's state for one parameter, such as <c>exp_avg</c> or <c>step</c>, and its host memory. The state is the
/// optimizer's: it may create, replace or drop a tensor at any time, and nothing here does.
/// </summary>
internal sealed class BoundState : IDisposable
{
    // FieldInfo.GetValue would allocate a box in each step.
    private static readonly ConcurrentDictionary<FieldInfo, Func<object, float>> NumberReaders = new();

    private readonly TrainedTensor _trained;
    private readonly SelectedState _selected;
    private readonly ScalarType _type;
    private readonly bool _stageAll;
    private readonly FieldInfo? _field;
    private readonly float[] _number;
    private Tensor? _tensor;
    private BoundTensor? _bound;

    public BoundState(TrainedTensor trained, SelectedState selected, bool stageAll)
    {
        (_trained, _selected, _type, _stageAll) = (trained, selected, trained.Parameter.dtype, stageAll);
        _field = trained.State?.GetType().GetField(selected.State.Key);
        _number = selected.State.IsNumber ? GC.AllocateArray<float>(1, pinned: true) : [];
    }

    /// <summary>The name of the parameter.</summary>
    public string Parameter => _selected.Parameter.Name;

    /// <summary>true if the optimizer no longer trains the parameter of the model; otherwise, false.</summary>
    public bool IsStale { get; private set; }

    /// <summary>The row-major elements in host memory after <see cref="Load"/>; 0 if there are none at the moment.</summary>
    public nint Address { get; private set; }

    public bool IsStaged => _bound is { IsStaged: true };

    private float Number => NumberReaders.GetOrAdd(_field!, ReaderOf)(_trained.State!);

    /// <summary>Finds the present value, and starts to copy it to the host if it is staged.</summary>
    /// <param name="parameter">The tensor that the model has under the parameter's name now.</param>
    public unsafe void Load(Tensor parameter)
    {
        IsStale = parameter.IsInvalid || _trained.Parameter.IsInvalid || parameter.Handle != _trained.Parameter.Handle;
        if (IsStale || _field is null)
        {
            Address = 0;
        }
        else if (_selected.State.IsNumber)
        {
            _number[0] = Number;
            Address = (nint)Unsafe.AsPointer(ref _number[0]);
        }
        else
        {
            Address = Bind(_field.GetValue(_trained.State) as Tensor);
            _bound?.ToHost();
        }
    }

    /// <summary>Writes back a number that has changed, or starts to copy a staged tensor back.</summary>
    public void Store()
    {
        if (Address == 0)
            return;
        _bound?.FromHost();
        if (_selected.State.IsNumber && !_number[0].Equals(Number))
            _field!.SetValue(_trained.State, _field.FieldType == typeof(long) ? (object)(long)_number[0] : (double)_number[0]);
    }

    public void Dispose() => _bound?.Dispose();

    private static Func<object, float> ReaderOf(FieldInfo field)
    {
        ParameterExpression state = Expression.Parameter(typeof(object));
        Expression value = Expression.Field(Expression.Convert(state, field.DeclaringType!), field);
        return Expression.Lambda<Func<object, float>>(Expression.Convert(value, typeof(float)), state).Compile();
    }

    private nint Bind(Tensor? tensor)
    {
        if (ReferenceEquals(tensor, _tensor) && _bound is not null && _bound.TryAddress(out nint address))
            return address;
        _bound?.Dispose();
        (_tensor, _bound) = (tensor, null);
        if (tensor is null || tensor.IsInvalid || tensor.is_sparse || !tensor.shape.SequenceEqual(_selected.Info.Shape))
            return 0;
        var exchanged = new ExchangedTensor(tensor, _selected.Info, _type);
        _bound = new(exchanged, _stageAll || !exchanged.CanBeAveragedInPlace);
        return _bound.TryAddress(out address) ? address : 0;
    }
}
