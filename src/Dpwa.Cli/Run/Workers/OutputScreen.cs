using System.Text;

namespace Dpwa.Cli.Run.Workers;

/// <summary>
/// Divides what a worker writes into finished lines and progress bars. A bar is a row that is drawn again after a carriage return. With
/// several bars, tqdm moves down with a line feed and back with <c>ESC [ A</c>, so a row is finished only if the cursor stays below it.
/// </summary>
/// <remarks>
/// This is a minimal terminal emulator. It keeps the rows that may still change and the index of the cursor's row, and
/// returns rows from the top as they become final. <see cref="OutputReader"/> has one for each stream. It is not
/// thread-safe.
/// </remarks>
internal sealed class OutputScreen
{
    /// <summary>The time for which the cursor must stay below a bar.</summary>
    public static readonly TimeSpan SettleTime = TimeSpan.FromMilliseconds(250);

    /// <summary>Longer lines are split, so that output without line ends does not fill the memory.</summary>
    private const int MaxLine = 16 * 1024;

    /// <summary>The number of rows above the cursor that may still be redrawn.</summary>
    private const int MaxRows = 8;

    private const string CursorUp = "\e[A";

    private readonly List<Row> _rows = [new()];
    private readonly List<string> _lines = [];
    private int _cursor;
    private bool _isAfterCarriageReturn;

    /// <summary>The present state of the bars.</summary>
    public string[] Bars => [.. _rows.Where(row => row.IsBar && !row.IsBlank).Select(row => row.Text.ToString().TrimEnd())];

    /// <summary>Whether rows wait for <see cref="SettleTime"/> to pass.</summary>
    public bool IsWaiting => _cursor > 0;

    /// <summary>Takes more output, or none, and returns the lines that are finished by now.</summary>
    public string[] Write(ReadOnlySpan<char> output, TimeSpan now)
    {
        foreach (char c in output)
        {
            if (c is '\n') MoveDown(now);
            else if (c is '\r') _isAfterCarriageReturn = true;
            else Append(c, now);
        }

        while (_cursor > 0 && now >= _rows[0].LeftAt + SettleTime) FinishFirst();
        return TakeLines();
    }

    /// <summary>Returns the remaining rows, with the last state of each bar.</summary>
    public string[] End()
    {
        _lines.AddRange(_rows.Where(row => !row.IsBlank).Select(row => row.ToString()));
        _rows.Clear();
        return TakeLines();
    }

    private void Append(char c, TimeSpan now)
    {
        if (_isAfterCarriageReturn)
        {
            _rows[_cursor] = new() { IsBar = true };
            _isAfterCarriageReturn = false;
        }

        StringBuilder text = _rows[_cursor].Text.Append(c);
        bool endsWithCursorUp = c == CursorUp[^1]
            && text.Length >= CursorUp.Length
            && text.ToString(text.Length - CursorUp.Length, CursorUp.Length) == CursorUp;
        if (endsWithCursorUp)
            MoveUp();
        else if (text.Length >= MaxLine)
            MoveDown(now);
    }

    private void MoveUp()
    {
        _rows[_cursor].Text.Length -= CursorUp.Length;
        _cursor = Math.Max(0, _cursor - 1);
    }

    private void MoveDown(TimeSpan now)
    {
        Row row = _rows[_cursor];
        row.LeftAt = now;
        _isAfterCarriageReturn = false;
        _cursor++;
        if (_cursor == _rows.Count) _rows.Add(new());

        // The cursor crosses empty rows on its way from one bar to the next. Any other plain line ends the bars above it.
        bool isPlain = !row.IsBar && (row.Text.Length > 0 || _cursor == 1);
        int openRows = isPlain ? 0 : MaxRows;
        while (_cursor > openRows) FinishFirst();
    }

    private void FinishFirst()
    {
        Row first = _rows[0];
        bool isErasedBar = first.IsBar && first.IsBlank;
        if (!isErasedBar) _lines.Add(first.ToString());
        _rows.RemoveAt(0);
        _cursor--;
    }

    private string[] TakeLines()
    {
        string[] lines = [.. _lines];
        _lines.Clear();
        return lines;
    }

    private sealed class Row
    {
        public StringBuilder Text { get; } = new();

        public bool IsBar { get; init; }

        public TimeSpan LeftAt { get; set; }

        public bool IsBlank => string.IsNullOrWhiteSpace(Text.ToString());

        public override string ToString() => IsBar ? Text.ToString().TrimEnd() : Text.ToString();
    }
}
