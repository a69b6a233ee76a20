using Dpwa.Averaging;
using Dpwa.Model;
using Dpwa.Protocol;

namespace Dpwa.Exchange;

/// <summary>
/// A worker: it exchanges with one peer in each step, and answers the others at any time. The trainer's thread calls the methods that
/// are named after its calls. None of them waits; <see cref="WorkerContext.Changed"/> tells when to look again.
/// </summary>
internal sealed class Worker
{
    /// <summary>The most exchanges for which a trainer waits in a step.</summary>
    private const int MostAhead = 2;

    private static readonly TimeSpan LeastWait = TimeSpan.FromMilliseconds(1);

    private readonly WorkerContext _context;
    private readonly Connections _connections;
    private readonly Questions _questions;
    private readonly StepExchange _exchange;
    private readonly StepResults _results;
    private readonly MixingFactor _factor;
    private double _loss;
    private int _ahead;
    private TimeSpan _aheadSince;

    /// <param name="context">Who this worker is.</param>
    /// <param name="status">Returns the body of the answer to a status question.</param>
    public Worker(WorkerContext context, Func<MessageHeader, byte[]> status)
    {
        _context = context;
        _connections = new Connections(context, new Answers(context, status));
        _questions = new Questions(context, _connections);
        _results = new StepResults(context);
        _factor = new MixingFactor(context, context.Options);
        _exchange = new StepExchange(context, _connections, _questions, _results);
        _ = _exchange.RunAsync();
    }

    /// <summary>The method of exchanging; null before <see cref="Bind"/>.</summary>
    public IExchange? Method => _context.Method;

    /// <summary>This worker's final merge; null before the first.</summary>
    public FinalMerge? Merge => _context.Merge;

    /// <summary>This worker's search for the model of a peer; null before the first.</summary>
    public LateJoin? Join { get; private set; }

    /// <summary>true if the next step publishes and may exchange; false if it is local (<c>exchange_every</c>).</summary>
    public bool ExchangesNext => (_context.Round + 1) % _context.Options.ExchangeEvery == 0;

    public bool HasTrained { get; private set; }

    /// <summary>The part of its training that the worker has reached.</summary>
    public WorkerPhase Phase =>
        _context.IsFinal ? Merge!.IsActive ? WorkerPhase.Merging : WorkerPhase.Merged
        : HasTrained ? WorkerPhase.Training
        : WorkerPhase.Starting;

    /// <summary>The last loss that is a number. It is sent with the parameters.</summary>
    public double Loss
    {
        get => _loss;
        set => _loss = double.IsFinite(value) ? value : _loss;
    }

    /// <summary>Sets the model, once.</summary>
    /// <param name="layout">The layout of the model.</param>
    /// <param name="state">The parameters that peers get.</param>
    public void Bind(ParameterLayout layout, SharedState state)
    {
        (_context.Layout, _context.State) = (layout, state);
        _context.Pace.ModelBytes = layout.PayloadLength;
        IExchange method = _context.Options.Exchange switch
        {
            ExchangeKind.Swap => new GossipAveraging(_context, _connections, state, _results),
            ExchangeKind.PushSum => new PushSum(_context, _connections, state, _results),
            _ => new Pull(_context, _connections, _questions, _factor, _results),
        };
        lock (_context.Gate)
            _context.Method = method;
    }

    /// <summary>Serves a connection that a peer has opened.</summary>
    public ValueTask AcceptedAsync(IDuplex duplex) => _connections.AcceptedAsync(duplex);

    /// <summary>
    /// Starts a step: increases the clock, publishes the snapshot if there is one, and starts an exchange with the configured
    /// probability unless one is under way. A local step only increases the clock.
    /// </summary>
    /// <param name="loss">The current loss; it is sent with the parameters.</param>
    /// <param name="snapshot">The parameters; null if this step has nothing to publish.</param>
    public void UpdateSend(double loss, Snapshot? snapshot)
    {
        _context.Pace.Stepped(_context.Now);
        bool isUsable = _factor.ProblemOf(loss) is null;
        bool exchanges = ExchangesNext && isUsable && _ahead == 0 && !_exchange.IsUnderWay && !_context.IsClosing;
        _ahead = 0;
        lock (_context.Gate)
        {
            (_context.Clock, _context.Round) = (_context.Clock + 1, _context.Round + 1);
            (_context.IsFinal, HasTrained) = (false, true);

            // Without a valid loss, send the largest one, so that peers give these parameters almost no weight.
            if (snapshot is not null)
                _context.Publish(snapshot, isUsable ? loss : _context.Newest?.Loss ?? double.MaxValue);
            double probability = _context.Options.FetchProbability;
            exchanges = exchanges && (probability >= 1 || _context.Random.NextDouble() < probability);
        }

        if (exchanges)
            _exchange.Begin();
    }

    /// <summary>Whether an exchange that this worker has begun is under way.</summary>
    public bool IsExchanging => _exchange.IsUnderWay;

    /// <summary>Whether the result of the step is known: with a pull, as soon as its exchange has ended, and otherwise always.</summary>
    public bool HasResult => !(_exchange.IsUnderWay && Method!.IsAwaited);

    /// <summary>Ends a step, and returns its result.</summary>
    /// <param name="loss">The current loss. If it is invalid, the step has no exchange.</param>
    /// <param name="theirs">The parameters with which the trainer has to average the model; it disposes them. Or null.</param>
    public UpdateResult UpdateWait(double loss, out IPayload? theirs)
    {
        (Loss, theirs) = (loss, null);
        if (_factor.ProblemOf(loss) is { } problem)
            return StepResults.Nothing(UpdateOutcome.NotFetching, problem);
        lock (_context.Gate)
            return Method is Pull { IsFree: false } pull ? pull.Take(loss, out theirs) : _results.Take(_exchange.IsUnderWay);
    }

    /// <summary>
    /// Begins the exchange of the next step already now, so that its gradient sees the result. That pays if the workers train on different
    /// data, and if it usually takes at most 5 % of a step. If two fit, the second one brings the workers still closer together. Returns
    /// how long the trainer should wait for it; null if there is none.
    /// </summary>
    public TimeSpan? TryExchangeAhead()
    {
        if (_ahead == 0)
            _aheadSince = _context.Now;
        TimeSpan left = _context.Pace.Short - (_context.Now - _aheadSince);
        bool pays = Method is GossipAveraging { DataDiffer: true } && _ahead < MostAhead && _context.Pace.IsExchangeWithin(left);
        if (!pays || _exchange.IsUnderWay || !ExchangesNext || _context.Options.FetchProbability < 1 || _context.IsClosing)
            return null;
        _ahead++;
        _exchange.Begin();
        return left > LeastWait ? left : LeastWait;
    }

    /// <summary>Returns the number of samples for the next batch, see <see cref="DpwaConnection.BatchSize"/>.</summary>
    public int BatchSize(int usual)
    {
        // Where all data are alike, a few samples would count as much as a whole batch, and only add noise.
        TimeSpan[] steps = [];
        lock (_context.Gate)
        {
            if (Method is GossipAveraging { HasPeerDrift: true })
                steps = [.. _context.Peers.Steps];
        }

        return _context.Pace.BatchSize(usual, steps);
    }

    /// <summary>Publishes a snapshot that the trainer has written outside of <see cref="UpdateSend"/>.</summary>
    public void Publish(Snapshot next)
    {
        lock (_context.Gate)
            _context.Publish(next, Loss);
    }

    /// <summary>Looks for a peer that is already training, and copies its model; see <see cref="LateJoin.RunAsync"/>.</summary>
    public void BeginBootstrap(TimeSpan wait, bool isOptional)
    {
        Join = new(_context, _questions);
        lock (_context.Trainer)
            _ = Join.RunAsync(wait, isOptional);
    }

    /// <summary>
    /// Starts the final merge, after the trainer has published its parameters. Until the next <see cref="UpdateSend"/>, this worker neither
    /// starts nor accepts exchanges.
    /// </summary>
    /// <param name="wait">How long to wait for workers that are still training.</param>
    /// <param name="hasModel">false if this worker's model cannot be merged, so that the others go on without it.</param>
    public void BeginMerge(TimeSpan wait, bool hasModel)
    {
        ulong number = (Merge?.Number ?? 0) + 1;
        lock (_context.Gate)
            (_context.Merge, _context.IsFinal) = (new(_context, _connections, _questions, _exchange), true);
        lock (_context.Trainer)
            _context.Merge.Begin(number, wait, hasModel);
    }

    /// <summary>Ends the final merge, which has replaced what earlier exchanges have brought.</summary>
    public MergeResult EndMerge()
    {
        lock (_context.Gate)
        {
            _results.Forget();
            (Method as Pull)?.Discard();
        }

        return Merge!.Result;
    }

    /// <summary>Adds a worker, or changes the address of a known one.</summary>
    public void AddPeer(DpwaNode node)
    {
        ulong id = MessageHeader.IdOf(node.Name);
        bool hasMoved;
        lock (_context.Gate)
        {
            hasMoved = _context.Peers.Find(id) is { } known && known != node;
            _context.Peers.Add(node);
        }

        if (hasMoved)
            _connections.Drop(id);
    }

    /// <summary>Removes a worker. Returns whether it was known.</summary>
    public bool RemovePeer(string name)
    {
        lock (_context.Gate)
        {
            if (!_context.Peers.Remove(name))
                return false;
        }

        _connections.Drop(MessageHeader.IdOf(name));
        return true;
    }

    /// <summary>
    /// Shuts down: no new exchange starts, and the peers are told. Returns false if some are still under way: call it again then.
    /// </summary>
    public bool TryClose()
    {
        _context.IsClosing = true;
        return _connections.TryClose();
    }

    /// <summary>Shuts down, and ends what is still under way.</summary>
    public void Close()
    {
        if (!TryClose())
            _connections.AbortBusy();
        Merge?.Leave();
        _context.Changed?.Invoke();
    }
}
