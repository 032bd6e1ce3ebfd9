package support

import (
	"bytes"
	"encoding/json"
	"slices"
	"strings"

	"dominion/internal/text/lazyregexp"
)

// leftOut stands for text that the bundle does not have.
const leftOut = "..."

// fields lists the keys of a document that get into the bundle, at any depth. Spaces separate them.
type fields struct {
	plain string // plain have names, numbers, times and addresses, or objects with further keys.
	free  string // free have free text.
}

func hasWord(words, word string) bool {
	for w := range strings.FieldsSeq(words) {
		if w == word {
			return true
		}
	}
	return false
}

// filter returns what may be kept of a decoded JSON value.
func (f fields) filter(value any) any {
	switch value := value.(type) {
	case string:
		return keepPlain(value)
	case []any:
		kept := make([]any, len(value))
		for i, item := range value {
			kept[i] = f.filter(item)
		}
		return kept
	case map[string]any:
		kept := make(map[string]any)
		for key, item := range value {
			if text, isText := item.(string); isText && hasWord(f.free, key) {
				kept[key] = keepPhrases(text)
			} else if hasWord(f.plain, key) {
				kept[key] = f.filter(item)
			}
		}
		return kept
	}
	return value
}

// encode returns the listed fields of v as indented JSON.
func (f fields) encode(v any) ([]byte, error) {
	whole, err := json.Marshal(v)
	if err != nil {
		return nil, err
	}
	var decoded any
	decoder := json.NewDecoder(bytes.NewReader(whole))
	decoder.UseNumber()
	if err := decoder.Decode(&decoded); err != nil {
		return nil, err
	}
	kept, err := json.MarshalIndent(f.filter(decoded), "", "  ")
	return append(kept, '\n'), err
}

// misplaced matches a URL, a login before an address, and a join token, which somebody may have typed in place of a
// name or an address.
var misplaced = lazyregexp.New(`://|\S@|(^|[^:0-9a-fA-F])[0-9a-fA-F]{64}`)

// keepPlain returns the value of a field that is not meant to hold a secret, unless it looks like one.
func keepPlain(text string) string {
	if misplaced().MatchString(text) {
		return leftOut
	}
	return text
}

// keepPhrases returns the known phrases of a text in their order, with leftOut for everything else.
func keepPhrases(text string) string {
	type span struct{ from, to int }
	var found []span
	for phrase := range strings.SplitSeq(knownPhrases, "|") {
		phrase = strings.TrimSpace(phrase)
		if at := strings.Index(text, phrase); at >= 0 {
			found = append(found, span{at, at + len(phrase)})
		}
	}
	slices.SortFunc(found, func(a, b span) int { return a.from - b.from })

	var kept strings.Builder
	end := 0
	for _, s := range found {
		switch {
		case s.to <= end:
			continue
		case s.from > end+1 || s.from == end+1 && text[end] != ' ':
			kept.WriteString(" " + leftOut + " ")
			end = s.from
		}
		kept.WriteString(text[end:s.to])
		end = s.to
	}
	if end < len(text) {
		kept.WriteString(" " + leftOut)
	}
	return strings.TrimSpace(kept.String())
}

// knownPhrases are the messages of the troubleshooting page, and the usual causes that the system, TLS, PostgreSQL and
// systemd give.
const knownPhrases = `the token is not known|the overlord has no program for|is not the one that is pinned|
	it expired at|it is used up|it enrols|the name is in use by another key|
	the name was removed or revoked|this key was revoked|
	this key already has the name|its certificate expired on|the certificate was revoked|waiting for an operator|
	no overlord socket found|has not responded for|
	there is no overlord's socket|no overlord answers|no operator's key on this host|may not call|may use|
	until its policy is fixed|needs confirmation|has been silent for|connection to the overlord lost|
	did not report the members of its groups|audit refused|the audit log is damaged|this machine's journal|
	bytes of results on this machine are waiting|journal is full|has already finished|
	bytes of results wait here|clock skew|expired|no answer|no session|session lost|does not run systemd|too young|
	unknown name|not in the map|its clock is|ahead of this overlord's|behind|it does not accept the audit log|
	is an older copy|something else was lost|the statements between are missing|
	its journal began when the clock was ahead|does not get new revocations|an agent has a newer revocation list|
	own audit log cannot be written|lost data|not a usable key|root.crt|journal not compacted|not confirmed by|
	the disk with the store|is full|the database|is unreachable|is damaged|has not finished a write|
	no standby of the database|the store works, but is not safe|was written by somebody else|
	another overlord uses the store|the store has not answered|renewals are overdue|the clock jumped|
	waiting for approval|while it booted|cannot be fetched from|there is no master|cluster data|the revocation list|
	only this overlord refuses|agent stopped|not connected since it enrolled|not connected since the overlord started|
	heartbeat|on hold|restore|backup|policy|roster|schedule|hook|proxy|configuration|unknown key|is not in force|
	fails on|does not run on|may still run|has ended|dropped|waiting|denied|revoked|rejected|cancelled|busy|too old|
	connection refused|connection reset by peer|broken pipe|no route to host|network is unreachable|no such host|
	i/o timeout|timed out|deadline exceeded|context canceled|EOF|address already in use|
	cannot assign requested address|permission denied|operation not permitted|no such file or directory|
	not a directory|is a directory|read-only file system|no space left on device|disk quota exceeded|
	input/output error|too many open files|cannot allocate memory|out of memory|executable file not found|
	exit status|signal: killed|handshake|bad certificate|certificate required|unknown authority|
	certificate has expired or is not yet valid|protocol version|Forbidden|Unauthorized|Not Found|Too Many Requests|
	Proxy Authentication Required|Bad Gateway|Service Unavailable|password authentication failed|too many clients|
	database is locked|panic|fatal error|nil pointer dereference|index out of range|Started|Starting|Stopping|Stopped|
	Reloading|Reloaded|Deactivated successfully|Main process exited|Failed with result|Scheduled restart job|
	is not connected to|Start request repeated too quickly|oom-kill|no entries|no response within|not a regular file`
