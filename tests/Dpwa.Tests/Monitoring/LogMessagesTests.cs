using System.Reflection;
using Dpwa.Monitoring;
using Microsoft.Extensions.Logging;

namespace Dpwa.Tests.Monitoring;

public sealed class LogMessagesTests
{
    [Fact]
    public void Every_message_has_an_event_id_of_its_own()
    {
        int[] ids =
        [
            .. typeof(LogMessages).GetMethods()
                .SelectMany(method => method.GetCustomAttributes<LoggerMessageAttribute>())
                .Select(message => message.EventId),
        ];
        Assert.NotEmpty(ids);
        Assert.Distinct(ids);
    }
}
