using Dpwa.Configuration;
using Dpwa.Monitoring;
using Dpwa.Ranks;
using Dpwa.Storage;
using Dpwa.Transport.Wire;

namespace Dpwa.Relays.Service;

/// <summary>Stores that a run has ended or is suspended, so that no late machine trains it again after a restart.</summary>
internal sealed class EndFile
{
    private readonly Lock _lock = new();
    private readonly string _path;
    private readonly Admission _admission;
    private readonly WorkerLog _log;

    /// <summary>The content of the file. Two generated messages would be equal even if only one of them had the rank 0.</summary>
    private volatile byte[] _saved;

    /// <summary>Tells an admission what the file says, and writes each later change.</summary>
    /// <exception cref="IOException">The file exists, but cannot be read at the moment.</exception>
    public EndFile(string path, Admission admission, WorkerLog log)
    {
        _path = path;
        _admission = admission;
        _log = log;

        Schema.RunEnd? read = Read(path);
        if (read is null && File.Exists(path))
            log.CannotKeepEnd(path, "it is damaged. The run counts as unfinished.");
        if (read is { HasCompletedBy: true })
            admission.End = new RankRequest(RankAction.Complete, read.CompletedBy);
        if (read is { HasStoppedBy: true })
            admission.End = new RankRequest(RankAction.Stop, read.StoppedBy);
        if (read is { HasSuspendedBy: true })
            admission.SuspendedBy = read.SuspendedBy;
        _saved = Encode();
        IsOnDisk = read is not null;

        admission.Ended += _ => TrySave();
        admission.SuspensionChanged += _ => TrySave();
    }

    /// <summary>Whether this object has read or written the file.</summary>
    public bool IsOnDisk { get; private set; }

    public bool HasUnsaved => !Encode().SequenceEqual(_saved);

    /// <summary>Whether the last attempt to write has failed, and the file is still out of date.</summary>
    public bool HasFailedToSave { get => field && HasUnsaved; private set; }

    /// <summary>Returns the content of a file; null if it is missing or cannot be read.</summary>
    public static Schema.RunEnd? TryRead(string path)
    {
        Schema.RunEnd? end = null;
        BestEffort.Run(() => end = Read(path));
        return end;
    }

    /// <summary>Writes the file if it is out of date. Returns false if that fails.</summary>
    public bool TrySave()
    {
        lock (_lock)
        {
            byte[] current = Encode();
            if (current.SequenceEqual(_saved))
                return true;
            try
            {
                DurableFile.Write(_path, current);
            }
            catch (Exception e)
            {
                // No failure of the disk may end the relay.
                HasFailedToSave = true;
                _log.Sometimes("end")?.CannotKeepEnd(_path, e.Message);
                return false;
            }

            IsOnDisk = true;
            HasFailedToSave = false;
            _saved = current;
            return true;
        }
    }

    /// <summary>Returns null if the file is missing or damaged.</summary>
    private static Schema.RunEnd? Read(string path) =>
        File.Exists(path) ? Protobuf.TryDecode(File.ReadAllBytes(path), Schema.RunEnd.Parser, Checked) : null;

    private static Schema.RunEnd Checked(Schema.RunEnd end)
    {
        foreach (int rank in (int[])[end.CompletedBy, end.StoppedBy, end.SuspendedBy])
            Untrusted.Number(rank, WorkerNames.MaxWorkers - 1);
        return end;
    }

    private byte[] Encode()
    {
        var current = new Schema.RunEnd();
        if (_admission.End is { Action: RankAction.Complete, Rank: { } completedBy })
            current.CompletedBy = completedBy;
        if (_admission.End is { Action: RankAction.Stop, Rank: { } stoppedBy })
            current.StoppedBy = stoppedBy;
        if (_admission.SuspendedBy is { } suspendedBy)
            current.SuspendedBy = suspendedBy;
        return Protobuf.Encode(current);
    }
}
