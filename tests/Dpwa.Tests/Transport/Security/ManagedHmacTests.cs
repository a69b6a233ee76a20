using System.Security.Cryptography;
using Dpwa.Transport.Security;

namespace Dpwa.Tests.Transport.Security;

public class ManagedHmacTests
{
    /// <summary>The lengths cross each boundary of the padding, for keys shorter and longer than a block.</summary>
    [Theory]
    [InlineData(16)]
    [InlineData(32)]
    [InlineData(64)]
    [InlineData(65)]
    [InlineData(200)]
    public void It_agrees_with_that_of_the_platform(int keyLength)
    {
        byte[] bytes = new byte[keyLength + 300];
        new Random(keyLength).NextBytes(bytes);
        byte[] key = bytes[..keyLength];
        for (int length = 0; length <= 300; length++)
            Assert.Equal(HMACSHA256.HashData(key, bytes.AsSpan(keyLength, length)), ManagedHmac.Of(key, bytes.AsSpan(keyLength, length)));
    }
}
