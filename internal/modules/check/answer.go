package check

import (
	"bytes"
	"cmp"
	"strconv"
	"strings"

	"dominion/internal/text/lazyregexp"
	"dominion/internal/text/truncate"
	"dominion/module"
)

// The states that a plugin can report.
const (
	OK       = "ok"
	Warning  = "warning"
	Critical = "critical"
	Unknown  = "unknown"
)

const (
	maxText    = 4 << 10 // bytes of the first line
	maxFigures = 200
)

// Answer is the result of a plugin run.
type Answer struct {
	Exit     int          `json:"exit" doc:"the exit status; 128 plus the signal's number if the plugin was killed"`
	Signal   string       `json:"signal,omitempty" doc:"the signal that killed it"`
	State    string       `json:"state" doc:"meaning of the status: ok, warning, critical, or unknown (3 and above)"`
	Text     string       `json:"text" doc:"the first line of the output, without its performance data; taken from standard error if standard output is empty"`
	Perfdata []Figure     `json:"perfdata,omitempty" doc:"the performance data, which follows the | in the output; at most 200 entries"`
	Stdout   module.Bytes `json:"stdout" doc:"standard output, the first 64 KiB"`
	Stderr   module.Bytes `json:"stderr,omitempty" doc:"standard error, the first 64 KiB"`
}

// Figure is one item of a plugin's performance data: 'label'=value[unit];[warning];[critical];[min];[max].
type Figure struct {
	Label    string  `json:"label" doc:"its name"`
	Value    float64 `json:"value" doc:"its value"`
	Unit     string  `json:"unit,omitempty" doc:"unit of the value, such as s, %, B or c for a counter"`
	Warning  string  `json:"warning,omitempty" doc:"warning range"`
	Critical string  `json:"critical,omitempty" doc:"critical range"`
	Min      string  `json:"min,omitempty" doc:"lowest possible value"`
	Max      string  `json:"max,omitempty" doc:"highest possible value"`
}

// read derives State, Text and Perfdata from the exit status and the output.
func (a *Answer) read() {
	a.State = Unknown
	if a.Signal == "" && a.Exit >= 0 && a.Exit < 3 {
		a.State = [...]string{OK, Warning, Critical}[a.Exit]
	}
	text := strings.ToValidUTF8(string(a.Stdout), "\ufffd")
	first, rest, _ := strings.Cut(text, "\n")
	first, figures, _ := strings.Cut(first, "|")
	// The first line may be followed by a longer text, and by more figures after another "|".
	if _, more, found := strings.Cut(rest, "|"); found {
		figures += " " + more
	}
	a.Text = short(first)
	if a.Text == "" {
		line, _, _ := bytes.Cut(bytes.TrimSpace(a.Stderr), []byte("\n"))
		a.Text = cmp.Or(short(string(line)), a.Signal)
	}
	a.Perfdata = parseFigures(figures)
}

func short(s string) string {
	return truncate.Bytes(strings.TrimSpace(s), maxText)
}

// parseFigures parses figures that are separated by white space. It skips malformed ones.
func parseFigures(s string) []Figure {
	var out []Figure
	for len(out) < maxFigures {
		s = strings.TrimLeft(s, " \t\r\n")
		if s == "" {
			break
		}
		var label string
		label, s = cutLabel(s)
		end := strings.IndexAny(s, " \t\r\n")
		if end < 0 {
			end = len(s)
		}
		if f, ok := parseFigure(label, s[:end]); ok {
			out = append(out, f)
		}
		s = s[end:]
	}
	return out
}

// cutLabel cuts a label and its "=" from s. A quoted label may contain spaces and doubled quotes.
func cutLabel(s string) (label, rest string) {
	if s[0] != '\'' {
		end := strings.IndexAny(s, "= \t\r\n")
		if end < 0 || s[end] != '=' {
			return "", s
		}
		return s[:end], s[end+1:]
	}
	var b strings.Builder
	for i := 1; i < len(s); i++ {
		switch {
		case s[i] != '\'':
			b.WriteByte(s[i])
		case strings.HasPrefix(s[i:], "''"):
			b.WriteByte('\'')
			i++
		default:
			rest, found := strings.CutPrefix(s[i+1:], "=")
			if !found {
				return "", s[i+1:]
			}
			return b.String(), rest
		}
	}
	return "", ""
}

// number matches the beginning of a value. An exponent needs digits, so EB stays a unit.
var number = lazyregexp.New(`^[-+0-9.,]*(?:[eE][-+]?[0-9]+)?`)

func parseFigure(label, s string) (Figure, bool) {
	p := append(strings.Split(s, ";"), "", "", "", "")
	digits := len(number().FindString(p[0]))
	// Some plugins use their locale's decimal comma.
	v, err := strconv.ParseFloat(strings.Replace(p[0][:digits], ",", ".", 1), 64)
	if err != nil || label == "" || v-v != 0 {
		return Figure{}, false
	}
	return Figure{Label: label, Value: v, Unit: p[0][digits:], Warning: p[1], Critical: p[2], Min: p[3], Max: p[4]}, true
}
