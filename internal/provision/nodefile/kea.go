package nodefile

import (
	"cmp"
	"encoding/json"
	"slices"
	"strconv"
	"strings"

	"dominion/internal/text/input"
	"dominion/internal/text/lazyregexp"
)

// The keys and the options of Kea that have no bearing on booting.
const (
	keaHarmless = `comment user-context id name subnet pools interface* relay authoritative *-lifetime *-timer t[12]-percent
		calculate-tee-times cache-* ddns-* dhcp-ddns dhcp-queue-control dhcp4o6-port hostname-char-* lease-database loggers
		Logging control-socket* expired-leases-processing decline-probation-period multi-threading sanity-checks option-def
		*-client-id host-reservation-identifiers ip-reservations-unique reservations-lookup-first reservations-out-of-pool
		server-tag statistic-* store-extended-info compatibility allocator parked-packet-limit 4o6-* test only-i[fn]-*`
	keaHarmlessOptions = "domain-* *-servers time-offset broadcast-address"
)

// keaToken matches a string, a comment in one of Kea's three forms, an include, a number, a word or a sign.
var keaToken = lazyregexp.New(`"(?:[^"\\]|\\.)*"|(?://|#)[^\n]*|/\*(?s:.*?)(?:\*/|\z)|<\?\s*include\s*"([^"\n]*)"\s*\?>|` +
	`[-+.0-9][-+.0-9eE]*|[a-zA-Z]+|"(?s:.*)|\S`)

// kea reads the reservations of kea-dhcp4.conf, and of the files that it includes.
func (r *reader) kea(files []*source) {
	r.eachRoot(files, keaToken(), func(f *source) {
		var w keaWriter
		r.enter(f, func() {
			r.strictKea(&w, f.text)
			text := w.b.String()
			switch t := strings.TrimSpace(text); { // a part of a configuration may come alone
			case strings.HasPrefix(t, `"`):
				text = "{" + text + "}"
			case !json.Valid([]byte(t)) && json.Valid([]byte("["+t+"]")):
				text = "[" + text + "]"
			}
			for _, value := range r.decodeJSON(text) {
				r.walkKea(value, nil, 0)
			}
		})
	})
}

// keaWriter collects strict JSON.
type keaWriter struct {
	b     strings.Builder
	last  byte // the end of the last token
	comma bool // one is due before the next value
}

func (w *keaWriter) write(token string) {
	if w.comma && token != "}" && token != "]" && w.last != '{' && w.last != '[' {
		w.b.WriteByte(',')
	}
	w.b.WriteString(token)
	w.last, w.comma = token[len(token)-1], false
}

// strictKea writes Kea's dialect as JSON. That has comments, includes, spare commas, and numbers such as .5 and
// 007. Up to the first include the lines keep their numbers.
func (r *reader) strictKea(w *keaWriter, text string) {
	line := 1
	for at := keaToken().FindStringSubmatchIndex(text); at != nil; at = keaToken().FindStringSubmatchIndex(text) {
		token, breaks := text[at[0]:at[1]], strings.Count(text[:at[1]], "\n")
		line += breaks
		if breaks > 0 {
			w.b.WriteString(strings.Repeat("\n", breaks))
		} else {
			w.b.WriteString(text[:at[0]])
		}
		switch _, err := strconv.ParseFloat(token, 64); {
		case at[2] >= 0:
			if f := r.included(line, text[at[2]:at[3]]); f != nil {
				r.enter(f, func() { r.strictKea(w, f.text) })
			} else if w.last == ':' {
				w.write("null")
			}
		case token[0] == '#', strings.HasPrefix(token, "//"), strings.HasPrefix(token, "/*") && strings.HasSuffix(token, "*/"):
		case token == ",":
			w.comma = true
		case err == nil && strings.Contains("+-.0123456789", token[:1]) && !json.Valid([]byte(token)):
			w.write(strconv.Quote(token))
		default:
			w.write(token)
		}
		text = text[at[1]:]
	}
}

// walkKea reads a level of the configuration. outer has the settings of the levels around it.
func (r *reader) walkKea(value any, outer settings, depth int) {
	object, ok := value.(map[string]any)
	if list, isList := value.([]any); isList && r.within(depth, maxDepth) {
		for _, item := range list {
			r.walkKea(item, outer, depth+1)
		}
		return
	} else if !ok && value != nil {
		r.fail(0, "the file is JSON, but not a Kea configuration")
	}
	if !ok || !r.within(depth, maxDepth) {
		return
	}
	levels := []string{"arguments", "Dhcp4", "reservations", "shared-networks", "subnet4"}
	s := r.keaSettings(object, levels)
	if slices.ContainsFunc(strings.Fields("hw-address client-id duid circuit-id flex-id"), func(id string) bool { return s[id] != "" }) {
		r.addKeaReservation(s, outer)
		return
	}
	if object["Dhcp4"] != nil || object["arguments"] != nil { // the other members are not the server's
		clear(s)
	}
	r.inherit(s, outer)
	for _, key := range levels {
		r.walkKea(object[key], s, depth+1)
	}
}

// keaSettings returns the settings of an object, without the levels inside it.
func (r *reader) keaSettings(object map[string]any, levels []string) settings {
	s := make(settings)
	for key, value := range object {
		items, _ := value.([]any)
		switch {
		case slices.Contains(levels, key):
		case key == "Dhcp6":
			r.note(0, "skipping Dhcp6, because network boot works over IPv4 only")
		case key == "hosts-database", key == "hosts-databases", key == "config-control":
			r.note(0, "the data in Kea's %s is not imported", key)
		case key == "option-data":
			for _, item := range items {
				option := make(settings)
				r.flattenJSON(option, "", item)
				for _, name := range r.leftovers(settings{cmp.Or(option["name"], option["code"]): "set"}, keaHarmlessOptions) {
					s[key+"/"+name] = "set"
				}
			}
		case key == "client-classes" && slices.ContainsFunc(items, isObject): // their definitions
			for _, item := range items {
				class, _ := item.(map[string]any)
				delete(class, key)
				for _, name := range r.leftovers(r.keaSettings(class, levels), keaHarmless) {
					s[name+" (in a class)"] = "set"
				}
				if class["name"] == "DROP" {
					s["the class DROP"] = "set"
				}
			}
		case strings.HasPrefix(key, "reservations-") && value == true:
			s[key] = keaInForce
		case isObject(value) || slices.ContainsFunc(items, isObject):
			s[key] = "set"
		default:
			r.flattenJSON(s, key, value)
		}
	}
	return s
}

// keaInForce is the value of a switch that turns reservations on.
const keaInForce = "on"

func isObject(value any) bool {
	_, ok := value.(map[string]any)
	return ok
}

func (r *reader) addKeaReservation(s, outer settings) {
	e := entry{name: s.take("hostname"), addr: s.take("ip-address"), optional: true}
	if s["hw-address"] != "" || isMAC(s["client-id"]) {
		e.cards = []rawCard{{mac: s.take("hw-address", "client-id")}}
	}
	if slices.Contains(input.List(s["client-classes"]), "DROP") {
		e.set(Boot, "hold")
	}
	r.inherit(s, outer)
	for _, key := range []string{"reservations-global", "reservations-in-subnet"} {
		if s[key] == keaInForce {
			delete(s, key)
		}
	}
	if s["next-server"] == "0.0.0.0" { // config-get prints this default
		delete(s, "next-server")
	}
	e.unread = r.leftovers(s, keaHarmless)
	r.add(e)
}
