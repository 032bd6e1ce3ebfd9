package nodefile

import (
	"cmp"
	"encoding/json"
	"strings"

	"dominion/internal/input"
	"dominion/internal/lazyregexp"
)

// iscToken matches a comment, a string, a sign or a word of dhcpd.conf.
var iscToken = lazyregexp.New(`#[^\n]*|"(?:[^"\\]|\\.)*"|[{};"]|[^\s{};,="#]+`)

// isc reads the host declarations of dhcpd.conf.
func (r *reader) isc(text string) {
	var (
		words            []string // of the current statement
		host             *entry
		depth, hostDepth int
		line, start      = 1, 1
	)
	for {
		at := iscToken().FindStringIndex(text)
		if at == nil {
			break
		}
		token := text[at[0]:at[1]]
		line, text = line+strings.Count(text[:at[1]], "\n"), text[at[1]:]
		switch {
		case token[0] == '#':
			continue
		case token == `"`, token == "}" && (depth == 0 || len(words) > 0):
			r.fail(line, "a semicolon, a brace or a double quote is missing")
			return
		case token == "{":
			if depth++; len(words) == 2 && strings.EqualFold(words[0], "host") && host == nil {
				host, hostDepth = &entry{line: start, name: words[1], optional: true}, depth
			}
		case token == "}":
			if host != nil && depth == hostDepth {
				r.add(*host)
				host = nil
			}
			depth--
		case token == ";":
			r.iscStatement(start, host, words)
		default:
			if len(words) == 0 {
				start = line
			}
			words = append(words, strings.Trim(token, `"`))
			continue
		}
		words = words[:0]
	}
	if depth > 0 || len(words) > 0 {
		r.fail(line, "the file ends inside a declaration")
	}
}

// iscStatement reads one statement. host is nil outside a host declaration.
func (r *reader) iscStatement(line int, host *entry, words []string) {
	if len(words) < 2 {
		return
	}
	last := words[len(words)-1]
	switch key := strings.ToLower(strings.Join(words[:len(words)-1], " ")); {
	case key == "include":
		r.note(line, "%.200s is not read unless you name it as well", last)
	case host == nil:
	case key == "hardware ethernet", key == "hardware infiniband", key == "option dhcp-client-identifier" && isMAC(last):
		host.cards = append(host.cards, rawCard{mac: last})
	case key == "option host-name":
		host.name = last
	case strings.EqualFold(words[0], "fixed-address") && strings.Trim(words[1], "0123456789.") == "": // it may be a name
		host.addr = words[1]
	case strings.EqualFold(words[len(words)-1], "booting") && (key == "deny" || key == "ignore"):
		host.set(Boot, "hold")
	}
}

// keaComment matches a string, or a comment in one of Kea's three forms.
var keaComment = lazyregexp.New(`"(?:[^"\\]|\\.)*"|(?://|#)[^\n]*|/\*(?s:.*?)\*/`)

// keaScope is a level of Kea's configuration that may have reservations.
type keaScope struct {
	Server       *keaScope  `json:"Dhcp4"`
	Networks     []keaScope `json:"shared-networks"`
	Subnets      []keaScope `json:"subnet4"`
	Reservations []struct {
		MAC      string `json:"hw-address"`
		ClientID string `json:"client-id"`
		Name     string `json:"hostname"`
		Addr     string `json:"ip-address"`
	} `json:"reservations"`
}

// kea reads the reservations of kea-dhcp4.conf.
func (r *reader) kea(text string) {
	plain := []byte(keaComment().ReplaceAllStringFunc(text, func(s string) string {
		if s[0] == '"' {
			return s
		}
		return strings.Repeat("\n", strings.Count(s, "\n"))
	}))
	var top keaScope
	if err := json.Unmarshal(plain, &top); err != nil {
		r.failJSON(plain, "Kea's configuration")
		return
	}
	r.keaScope(top)
}

func (r *reader) keaScope(s keaScope) {
	if s.Server != nil {
		r.keaScope(*s.Server)
	}
	for _, v := range s.Reservations {
		e := entry{name: v.Name, addr: v.Addr, optional: true}
		if v.MAC != "" || isMAC(v.ClientID) {
			e.cards = []rawCard{{mac: cmp.Or(v.MAC, v.ClientID)}}
		}
		r.add(e)
	}
	for _, inner := range append(s.Networks, s.Subnets...) {
		r.keaScope(inner)
	}
}

// failJSON reports the first mistake in JSON, or else that its values do not fit what it should be.
func (r *reader) failJSON(text []byte, what string) {
	if err := input.CheckJSON(text); err != nil {
		r.fail(0, "%v", err)
		return
	}
	r.fail(0, "it is JSON, but not %s", what)
}
