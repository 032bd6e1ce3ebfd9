package support

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"strconv"
	"strings"
	"time"

	"dominion/internal/text/lazyregexp"
)

// maxLines limits the lines of a log.
const maxLines = 5000

// listLogFields returns the keys of the daemons' logs. An order's line and comment are not among them.
func listLogFields() fields {
	return fields{
		plain: `time level machine machines overlord overlords parent operator actor identity job method action address
			addr listen remote peer node serial fingerprint number version code took until rule destination`,
		free: "error why reason what detail problem warning",
	}
}

var (
	// constantMessage matches the messages that the daemons' code has as constants. Those of libraries, which can
	// quote a request, have a prefix with a colon.
	constantMessage = lazyregexp.New(`^[A-Za-z]+([ ,;][A-Za-z ,;:'-]*)?$`)
	// stackFrame matches the place in a line of a crash. The other lines have the functions' arguments.
	stackFrame = lazyregexp.New(`^\t([\w./@-]+\.go:\d+)`)
)

// readJournal returns the log of a unit. The journal counts the processes of jobs to the agent's unit, so only the
// daemon's own output and the messages of systemd are read.
func readJournal(ctx context.Context, unit string) ([]byte, error) {
	listed, err := runProgram(ctx, "journalctl", "--unit="+unit, "--lines="+strconv.Itoa(maxLines), "--output=json",
		"--output-fields=MESSAGE,SYSLOG_IDENTIFIER,_TRANSPORT,_PID", "--no-pager")
	if err != nil {
		return nil, err
	}

	out := filterJournal(listed)
	if len(out) == 0 {
		return nil, errors.New("the journal has no entries for " + unit + " that this user may read")
	}
	return out, nil
}

func filterJournal(listed []byte) (out []byte) {
	for line := range bytes.Lines(listed) {
		var e struct {
			Message   string `json:"MESSAGE"`
			Program   string `json:"SYSLOG_IDENTIFIER"`
			Transport string `json:"_TRANSPORT"`
			Process   string `json:"_PID"`
			Micros    int64  `json:"__REALTIME_TIMESTAMP,string"`
		}
		if json.Unmarshal(line, &e) != nil { // The message is not text.
			continue
		}

		var record map[string]any
		switch {
		case e.Process == "1":
			record = map[string]any{"systemd": keepPhrases(e.Message)}
		case e.Transport == "stdout" && e.Program == "dominion":
			record = filterLine(e.Message)
		default:
			continue
		}
		if record["time"] == nil {
			record["time"] = time.UnixMicro(e.Micros).UTC().Format(time.RFC3339)
		}
		out = appendRecord(out, record)
	}
	return out
}

func readLogFile(path string) (out []byte, err error) {
	content, err := readEnd(path)
	if err != nil {
		return nil, err
	}

	lines := strings.Split(strings.TrimRight(string(content), "\n"), "\n")
	for _, line := range lines[max(0, len(lines)-maxLines):] {
		out = appendRecord(out, filterLine(line))
	}
	return out, nil
}

func appendRecord(out []byte, record map[string]any) []byte {
	encoded, _ := json.Marshal(record) // It has only what JSON has decoded, and strings.
	return append(append(out, encoded...), '\n')
}

// filterLine returns what may be kept of one line that a daemon has written.
func filterLine(line string) map[string]any {
	var record map[string]any
	if json.Unmarshal([]byte(line), &record) != nil {
		record = parseTextRecord(line)
	}

	message, isRecord := record["msg"].(string)
	if !isRecord || record["time"] == nil || record["level"] == nil {
		if frame := stackFrame().FindStringSubmatch(line); frame != nil {
			return map[string]any{"stack": frame[1]}
		}
		return map[string]any{"text": keepPhrases(line)}
	}

	kept, _ := listLogFields().filter(record).(map[string]any)
	if !constantMessage().MatchString(message) {
		message = keepPhrases(message)
	}
	kept["msg"] = message
	return kept
}

// parseTextRecord reads a line of the log format text. It returns nil for any other line.
func parseTextRecord(line string) map[string]any {
	if !strings.HasPrefix(line, "time=") {
		return nil
	}

	record := make(map[string]any)
	for line != "" {
		key, rest, ok := strings.Cut(line, "=")
		if !ok || strings.ContainsAny(key, ` "`) { // A quoted key could hide further pairs.
			break
		}

		if !strings.HasPrefix(rest, `"`) {
			record[key], line, _ = strings.Cut(rest, " ")
			continue
		}
		quoted, err := strconv.QuotedPrefix(rest)
		if err != nil { // The line was cut.
			break
		}
		record[key], _ = strconv.Unquote(quoted) // QuotedPrefix has checked it.
		line = strings.TrimPrefix(rest[len(quoted):], " ")
	}
	return record
}
