using System.Collections.Concurrent;
using System.Linq.Expressions;
using System.Reflection;
using System.Runtime.CompilerServices;
using Dpwa.Model;
using static TorchSharp.torch;

namespace Dpwa.TorchSharp.Binding;

/// <summary>
/// Binds one field of an optimizer's state for one parameter, such as <c>exp_avg</c> or <c>step</c>, to host memory. The
/// optimizer owns the tensor and may create, replace or drop it at any time. This class never does.
/// </summary>
internal sealed class BoundState : IDisposable
{
    // FieldInfo.GetValue would allocate a box in each step.
    private static readonly ConcurrentDictionary<FieldInfo, Func<object, float>> NumberReaders = new();

    private readonly TrainedTensor _trained;
    private readonly SelectedState _selected;
    private readonly ScalarType _type;
    private readonly Staging _staging;
    private readonly FieldInfo? _field;
    private readonly float[] _number;
    private Tensor? _tensor;
    private BoundTensor? _bound;
    private bool _hasNumber;

    public BoundState(TrainedTensor trained, SelectedState selected, Staging staging)
    {
        (_trained, _selected, _type, _staging) = (trained, selected, trained.Parameter.dtype, staging);
        _field = trained.State?.GetType().GetField(selected.State.Key);
        _number = selected.State.IsNumber ? GC.AllocateArray<float>(1, pinned: true) : [];
    }

    /// <summary>The name of the parameter.</summary>
    public string Parameter => _selected.Parameter.Name;

    /// <summary>The row-major elements in host memory after a load; 0 if there are none at the moment.</summary>
    public unsafe nint Address => _hasNumber ? (nint)Unsafe.AsPointer(ref _number[0]) : _bound?.Address ?? 0;

    public bool IsStaged => _bound is { IsStaged: true };

    private float Number => NumberReaders.GetOrAdd(_field!, ReaderOf)(_trained.State!);

    /// <summary>Returns true if the optimizer no longer trains the tensor that the model has under the parameter's name.</summary>
    public bool IsStale(Tensor parameter) =>
        parameter.IsInvalid || _trained.Parameter.IsInvalid || parameter.Handle != _trained.Parameter.Handle;

    /// <summary>Finds the current value.</summary>
    /// <param name="parameter">The tensor that the model has under the parameter's name now.</param>
    public void Refresh(Tensor parameter)
    {
        bool exists = _field is not null && !IsStale(parameter);
        _hasNumber = exists && _selected.State.IsNumber;
        if (_hasNumber)
            _number[0] = Number;
        else
            Bind(exists ? _field!.GetValue(_trained.State) as Tensor : null);
    }

    /// <summary>Starts to copy a range of a staged tensor to host memory or back, or writes back a number that has changed.</summary>
    public void Copy(long start, long length, bool toHost)
    {
        _bound?.Copy(start, length, toHost);
        if (!toHost && _hasNumber && !_number[0].Equals(Number))
            _field!.SetValue(_trained.State, _field.FieldType == typeof(long) ? (object)(long)_number[0] : (double)_number[0]);
    }

    public void Dispose() => _bound?.Dispose();

    private static Func<object, float> ReaderOf(FieldInfo field)
    {
        ParameterExpression state = Expression.Parameter(typeof(object));
        Expression value = Expression.Field(Expression.Convert(state, field.DeclaringType!), field);
        return Expression.Lambda<Func<object, float>>(Expression.Convert(value, typeof(float)), state).Compile();
    }

    private void Bind(Tensor? tensor)
    {
        if (ReferenceEquals(tensor, _tensor) && _bound is not null && _bound.TryRefresh())
            return;
        _bound?.Dispose();
        (_tensor, _bound) = (tensor, null);
        if (tensor is null || tensor.IsInvalid || tensor.is_sparse || !tensor.shape.SequenceEqual(_selected.Info.Shape))
            return;
        _bound = new(new(tensor, _selected.Info, _type), _staging);
        _bound.TryRefresh();
    }
}
