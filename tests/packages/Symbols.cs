// For tests/packages.sh: fails unless each given assembly has embedded symbols with Source Link.
using System.Reflection.Metadata;
using System.Reflection.PortableExecutable;
using System.Text;

var sourceLink = new Guid("CC110556-A091-4D38-9FEC-25AB9A351A6A");
foreach (string path in args)
{
    using var file = new PEReader(File.OpenRead(path));
    DebugDirectoryEntry entry = file.ReadDebugDirectory().Single(one => one.Type == DebugDirectoryEntryType.EmbeddedPortablePdb);
    using MetadataReaderProvider symbols = file.ReadEmbeddedPortablePdbDebugDirectoryData(entry);
    MetadataReader reader = symbols.GetMetadataReader();
    CustomDebugInformation link =
        reader.CustomDebugInformation.Select(reader.GetCustomDebugInformation).Single(one => reader.GetGuid(one.Kind) == sourceLink);
    Console.WriteLine($"{Path.GetFileName(path)}: {Encoding.UTF8.GetString(reader.GetBlobBytes(link.Value))}");
}
