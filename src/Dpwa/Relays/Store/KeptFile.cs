using Dpwa.Checkpoints;
using Dpwa.Methods.OneWay;
using Dpwa.Progress;
using Dpwa.StateTransfer;
using Dpwa.Storage;
using Dpwa.Transport.Wire;

namespace Dpwa.Relays.Store;

/// <summary>The checkpoint of a relay, and the one before it in case that gets damaged. At any moment, one of them is complete.</summary>
internal sealed class KeptFile(string path)
{
    private const string StateKey = "dpwa.relay";

    public string Newest => path;

    public string Previous { get; } = Path.ChangeExtension(path, ".previous.safetensors");

    public bool Exists => File.Exists(Newest) || File.Exists(Previous);

    /// <summary>Loads a file into the memory that a function provides. A damaged one is renamed, so that it replaces no good one.</summary>
    /// <exception cref="DpwaCheckpointException">The file is damaged, or cannot be read.</exception>
    public static void Load(string path, Func<Manifest, ModelCopy> memoryFor)
    {
        using CheckpointFile file = Open(path);
        var reader = new WireReader(Convert.FromBase64String(file.Texts.GetValueOrDefault(StateKey, "")));
        var ledger = new Ledger();
        ModelInfo info = PacketFormat.ReadStatus(ref reader, ledger);
        Manifest manifest = Manifest.TryDecode(reader.Rest)
            ?? throw new DpwaCheckpointException($"The checkpoint '{path}' was not written by a relay of this version.");
        ModelCopy copy = memoryFor(manifest);
        file.Load([.. LiveTensor.Of(copy.Memory)]);
        copy.Publish(manifest, info, ledger);
    }

    /// <summary>Writes a copy while messages change it. The ledger is taken first, so the weights have at least what it counts.</summary>
    /// <exception cref="DpwaCheckpointException">The file cannot be written.</exception>
    public void Save(ModelCopy copy)
    {
        Ledger ledger = copy.Ledger;
        byte[] status = new byte[PacketFormat.MaxStatusBytes(ledger)];
        var writer = new WireWriter(status);
        PacketFormat.WriteStatus(ref writer, copy.History.Info, ledger);
        string state = Convert.ToBase64String([.. status.AsSpan(0, writer.Length), .. copy.Manifest.Encode()]);

        // Moving first frees the space of the oldest file.
        BestEffort.Run(() => File.Move(path, Previous, overwrite: true));
        CheckpointFile.Write(path, LiveTensor.Of(copy.Memory), [new(StateKey, state)], mode: DurableFile.OwnerOnly);
    }

    private static CheckpointFile Open(string path)
    {
        try
        {
            return new(path);
        }
        catch (DpwaCheckpointException e) when (!e.IsTransient)
        {
            BestEffort.Run(() => File.Move(path, $"{path}.damaged", overwrite: true));
            throw;
        }
    }
}
