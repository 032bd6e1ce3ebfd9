package nodefile

import (
	"cmp"
	"path/filepath"
	"slices"
	"strings"

	"dominion/internal/text/input"
	"dominion/internal/text/lazyregexp"
)

// dnsmasq has many options for DNS, so only those that match dnsmasqBooting are looked at. Of these, the ones in
// dnsmasqHarmless have no bearing on booting.
const (
	dnsmasqHarmless = `dhcp-range dhcp-authoritative dhcp-lease* dhcp-sequential-ip dhcp-no-override dhcp-fqdn
		dhcp-client-update dhcp-rapid-commit dhcp-match dhcp-name-match dhcp-*class dhcp-mac dhcp-circuitid dhcp-remoteid
		dhcp-subscrid`
	dnsmasqHarmlessOptions = "2 6 15 28 42 119 time-offset dns-server domain-* broadcast ntp-server"
)

var (
	dnsmasqBooting = lazyregexp.New(`^(dhcp-|pxe-|bootp-|conf-script)`)
	leaseTime      = lazyregexp.New(`^(?i:[0-9]+[smhdw]?|infinite)$`)
	// nameOption matches the lines by which dhcp-config passes a name that dhcp-host would misread.
	nameOption = lazyregexp.New(`^tag:([^,]+),(?:12|option:hostname),"?([^"]+)"?$`)
)

// dnsmasqLine is one option.
type dnsmasqLine struct {
	file, key string
	line      int
	words     []string
}

// dnsmasqConfig collects the options of all files.
type dnsmasqConfig struct {
	hosts, others []dnsmasqLine
	nameOf        map[string]string // by tag
	ofRequests    map[string]bool   // the tags that another option than dhcp-host sets
	ofHosts       map[string]bool
	byTag         map[string][]dnsmasqLine // others, by a tag of hosts that they need; the rest are under ""
	noHostsFile   bool
}

// dnsmasq reads the dhcp-host lines of dnsmasq.conf and of the files that it names, or a dhcp-hostsfile.
func (r *reader) dnsmasq(files []*source) {
	c := &dnsmasqConfig{
		nameOf: make(map[string]string), ofRequests: make(map[string]bool), ofHosts: map[string]bool{"known": true},
	}
	for _, f := range files { // first, because a configuration says what the lines of its other files are
		if dnsmasqMark().MatchString(f.text) || dnsmasqOptionMark().MatchString(f.text) {
			r.parseDnsmasq(c, f, "")
		}
	}
	for _, f := range files {
		r.parseDnsmasq(c, f, "dhcp-host")
	}
	c.indexOptions()
	for _, h := range c.hosts {
		r.file = h.file
		r.addDnsmasqHost(c, h)
	}
}

// parseDnsmasq reads a file once. implied is the option that its lines lack, if they do.
func (r *reader) parseDnsmasq(c *dnsmasqConfig, f *source, implied string) {
	if f.done {
		return
	}
	r.enter(f, func() {
		line := 0
		for l := range strings.Lines(f.text) {
			line++
			l, _, _ = strings.Cut(l, "#")
			key, value, isOption := strings.Cut(l, "=")
			if !isOption && implied != "" {
				key, value = implied, l
			}
			switch key, value = strings.TrimSpace(key), strings.TrimSpace(value); {
			case input.Pasted(l) != "" && strings.Contains(key, "host"):
				r.fail(line, "the line contains %s", input.Pasted(l))
			case strings.TrimSpace(l) != "":
				r.dnsmasqOption(c, line, key, value)
			}
		}
	})
}

func (r *reader) dnsmasqOption(c *dnsmasqConfig, line int, key, value string) {
	o := dnsmasqLine{file: r.file, key: key, line: line}
	setters, net := c.ofRequests, "tag:" // net: is the old spelling of both tag: and set:
	if key == "dhcp-host" {
		setters, net = c.ofHosts, "set:"
	}
	for word := range strings.SplitSeq(value, ",") {
		word = strings.Trim(word, " \t\"")
		if tag, ok := strings.CutPrefix(word, "net:"); ok {
			word = net + tag
		}
		if tag, ok := strings.CutPrefix(word, "set:"); ok {
			setters[tag] = true
		}
		o.words = append(o.words, word)
	}
	switch key {
	case "dhcp-host":
		c.hosts = append(c.hosts, o)
	case "no-hosts":
		c.noHostsFile = true
	case "read-ethers":
		r.included(line, "/etc/ethers")
	case "addn-hosts", "hostsdir":
		r.dnsmasqFiles(line, o.words[0])
	case "conf-file", "conf-dir", "dhcp-hostsfile", "dhcp-hostsdir", "dhcp-optsfile", "dhcp-optsdir":
		implied := map[string]string{"dhcp-hos": "dhcp-host", "dhcp-opt": "dhcp-option"}[key[:8]]
		for _, f := range r.dnsmasqFiles(line, o.words[0]) {
			r.parseDnsmasq(c, f, implied)
		}
	default:
		if m := nameOption().FindStringSubmatch(value); m != nil && strings.HasPrefix(key, "dhcp-option") {
			c.nameOf[m[1]] = m[2]
		} else if o.key = r.dnsmasqKey(o); o.key != "" {
			c.others = append(c.others, o)
		}
	}
}

// dnsmasqFiles returns the files in a folder, or else the file with that path.
func (r *reader) dnsmasqFiles(line int, path string) (files []*source) {
	for _, f := range r.sources {
		if r.spend(1) && commonEnd(filepath.Dir(f.name), path) > 0 && (f.format == "dnsmasq" || f.format == "hosts") {
			files = append(files, f)
		}
	}
	if len(files) > 0 {
		return files
	}
	if f := r.included(line, path); f != nil {
		return []*source{f}
	}
	return nil
}

// dnsmasqKey returns the name of an option for a note, or "" if it has no bearing on booting.
func (r *reader) dnsmasqKey(o dnsmasqLine) string {
	if !dnsmasqBooting().MatchString(o.key) || len(r.leftovers(settings{o.key: "set"}, dnsmasqHarmless)) == 0 {
		return ""
	}
	i := slices.IndexFunc(o.words, func(w string) bool { return strings.HasPrefix(w, "option:") || digits().FindString(w) == w })
	if !strings.HasPrefix(o.key, "dhcp-option") || i < 0 {
		return o.key
	}
	option := strings.TrimPrefix(o.words[i], "option:")
	if len(r.leftovers(settings{option: "set"}, dnsmasqHarmlessOptions)) == 0 {
		return ""
	}
	return o.key + "/" + option
}

// indexOptions fills byTag, so that a site with options for each host takes no quadratic time. Of the options
// with equal names and tags it keeps one, and of their words the tags.
func (c *dnsmasqConfig) indexOptions() {
	c.byTag = make(map[string][]dnsmasqLine)
	seen := make(map[string]bool)
	for _, o := range c.others {
		var tags []string
		needed := ""
		for _, word := range o.words {
			if tag, ok := strings.CutPrefix(word, "tag:"); ok || o.key == "dhcp-ignore" { // all of its words are tags
				if tags = append(tags, tag); c.ofHosts[tag] && !c.ofRequests[tag] && tag != "known" {
					needed = tag
				}
			}
		}
		if id := o.key + "=" + strings.Join(tags, ","); !seen[id] {
			o.words, seen[id] = tags, true
			c.byTag[needed] = append(c.byTag[needed], o)
		}
	}
}

// applies reports whether an option may hold for a host with these tags, and whether that is certain.
func (c *dnsmasqConfig) applies(o dnsmasqLine, tags []string) (may, certain bool) {
	certain = true
	for _, word := range o.words {
		tag, negated := strings.CutPrefix(word, "!")
		switch has := slices.Contains(tags, tag); {
		case !has && (c.ofRequests[tag] || !c.ofHosts[tag]):
			certain = false
		case has == negated:
			return false, true
		}
	}
	return true, certain
}

func (r *reader) addDnsmasqHost(c *dnsmasqConfig, h dnsmasqLine) {
	e, tags := entry{line: h.line, optional: true}, []string{"known"}
	if !r.readDnsmasqHost(&e, h.words, &tags) {
		return
	}
	for _, tag := range tags {
		e.name = cmp.Or(c.nameOf[tag], e.name)
	}
	for _, tag := range append([]string{""}, tags...) {
		for _, o := range c.byTag[tag] {
			if !r.spend(1 + len(o.words)*len(tags)/8) {
				return
			}
			if may, certain := c.applies(o, tags); may && certain && o.key == "dhcp-ignore" {
				r.note(h.line, "skipping this machine, because dhcp-ignore makes dnsmasq ignore it")
				return
			} else if may {
				e.unread = append(e.unread, o.key)
			}
		}
	}
	slices.Sort(e.unread)
	e.unread = slices.Clone(slices.Compact(e.unread))
	if e.name != "" && !c.noHostsFile {
		e.remarks = append(e.remarks, noAddrOfName)
	}
	r.add(e)
}

// readDnsmasqHost reads the words of dhcp-host, and reports whether they describe one machine that is served.
func (r *reader) readDnsmasqHost(e *entry, words []string, tags *[]string) bool {
	for _, word := range words {
		id, isID := strings.CutPrefix(word, "id:")
		switch {
		case word == "ignore":
			r.note(e.line, "skipping this machine, because dnsmasq ignores it")
			return false
		case isID && isMAC(id):
			e.cards = append(e.cards, rawCard{mac: id})
		case word == "", word == "id:*", leaseTime().MatchString(word):
		case isID, strings.HasPrefix(word, "tag:"):
			e.unread = append(e.unread, "dhcp-host/"+word[:strings.IndexByte(word, ':')+1])
		case word[0] == '[':
			e.unread = append(e.unread, "dhcp-host/[IPv6]")
		case strings.HasPrefix(word, "set:"):
			*tags = append(*tags, word[len("set:"):])
		case strings.Contains(word, "*"):
			r.note(e.line, "skipping a MAC address that contains a wildcard")
			return false
		case strings.Contains(word, ":"):
			e.cards = append(e.cards, rawCard{mac: strings.TrimPrefix(word, "01-")}) // the hardware type
		case strings.Trim(word, "0123456789.") == "":
			e.addr = word
		case e.name != "" && e.name != word:
			r.fail(e.line, "the line has two names, %.80q and %.80q", e.name, word)
			return false
		default:
			e.name = word
		}
	}
	return true
}
