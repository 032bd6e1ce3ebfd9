// Package nodefile reads lists of nodes: spreadsheets, hosts files, configurations of DHCP servers, and the
// exports of Warewulf, xCAT and Cobbler. It joins what several lines or files say about one node.
package nodefile

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"unicode/utf8"

	"dominion/internal/input"
	"dominion/internal/lazyregexp"
	"dominion/internal/truncate"
)

// MaxSize limits one file, in bytes.
const MaxSize = 64 << 20

// ErrFile is wrapped by every error of Read.
var ErrFile = errors.New("cannot read the nodes")

// File is one input of Read.
type File struct {
	Name   string // for messages
	Text   []byte
	Format string // one of Formats; empty: Read detects it
}

// Node is one machine of a list.
type Node struct {
	Name   string // empty: the file has only its MAC address
	Origin string // FILE:LINE of its first entry
	Cards  []Card // Ethernet before InfiniBand. Empty: the entry changes a node that exists
	// Addr is the node's fixed address: that of its first card that has one. Zero: none.
	Addr   netip.Addr
	Fields map[Field]string // only those that the files set; an empty value removes the setting
}

// Card is a network card.
type Card struct {
	MAC  net.HardwareAddr // from mac.ParseCard
	Addr netip.Addr       // zero: none
}

// Field names a setting of a node.
type Field string

// The settings that files can have.
const (
	Group       Field = "group"
	VNFS        Field = "vnfs"
	Enabled     Field = "enabled" // true or false
	Debug       Field = "debug"   // one digit
	Boot        Field = "boot"
	Description Field = "description"
	BMC         Field = "bmc" // a URL
	BMCUser     Field = "bmc_user"
	BMCPassword Field = "bmc_password"
)

// List is the content of some files.
type List struct {
	Nodes   []Node
	Formats []string // of each file
	Notes   []string // about what was left out or changed
}

// Formats returns the names of the formats.
func Formats() []string {
	return []string{"csv", "hosts", "dnsmasq", "isc", "kea", "warewulf", "xcat", "cobbler"}
}

// Read reads the files. The error lists the first problems, each with its file and line.
func Read(files ...File) (List, error) {
	r := &reader{addrOf: make(map[string]netip.Addr), nameOf: make(map[netip.Addr]string)}
	for _, f := range files {
		r.read(f)
	}
	if r.join(); r.failures == 0 {
		return r.list, nil
	}
	if more := r.failures - len(r.problems); more > 0 {
		r.problems = append(r.problems, fmt.Sprintf("and %d more", more))
	}
	if len(r.problems) == 1 {
		return List{}, fmt.Errorf("%w: %s", ErrFile, r.problems[0])
	}
	return List{}, fmt.Errorf("%w:\n  %s", ErrFile, strings.Join(r.problems, "\n  "))
}

// reader collects the entries of all files.
type reader struct {
	file     string
	entries  []checked
	addrOf   map[string]netip.Addr // from /etc/hosts, by name or alias
	nameOf   map[netip.Addr]string
	list     List
	problems []string
	failures int
}

// maxListed limits the problems and the notes that are shown.
const maxListed = 10

func (r *reader) read(f File) {
	r.file = f.Name
	b, err := input.Text(f.Text)
	switch {
	case len(f.Text) > MaxSize:
		r.fail(0, "it has more than %d bytes", MaxSize)
		return
	case strings.HasPrefix(string(f.Text[:min(4, len(f.Text))]), "PK\x03\x04"):
		r.fail(0, "it is a workbook or an archive; save it as CSV")
		return
	case err != nil:
		r.fail(0, "%v", err)
		return
	}
	text := string(b)
	if !utf8.Valid(b) {
		text = latin1(b)
		r.note(0, "it is not UTF-8, and was read as Latin-1")
	}
	if f.Format == "" {
		f.Format = detect(text)
	}
	r.list.Formats = append(r.list.Formats, f.Format)
	read := map[string]func(string){
		"csv": r.csv, "hosts": r.hosts, "dnsmasq": r.dnsmasq, "isc": r.isc, "kea": r.kea,
		"warewulf": r.warewulf, "xcat": r.xcat, "cobbler": r.cobbler,
	}[f.Format]
	if read == nil {
		r.fail(0, "%.40q is not a format; use %s", f.Format, strings.Join(Formats(), ", "))
		return
	}
	read(text)
}

func latin1(b []byte) string {
	var s strings.Builder
	for _, c := range b {
		s.WriteRune(rune(c))
	}
	return s.String()
}

// Each of these matches only the files of one format.
var (
	dnsmasqMark  = lazyregexp.New(`(?m)^[ \t]*dhcp-(host|hostsfile|range)[ \t]*=`)
	iscMark      = lazyregexp.New(`(?mi)^([^#\n]*[;{}])?[ \t]*(host\s+[^\s{]+|subnet\s+\S+\s+netmask\s+[^\s{]+)\s*\{`)
	keaMark      = lazyregexp.New(`"(Dhcp4|reservations)"\s*:`)
	warewulfMark = lazyregexp.New(`(?m)^nodes:|^nodeprofiles:|^[ \t]*"?network devices"?:`)
	xcatMark     = lazyregexp.New(`(?m)^[ \t]*(objtype[ \t]*=|Object name:|"?obj_type"?:)|^#node,.*,disable`)
	cobblerMark  = lazyregexp.New(`(?m)^[ \t]*Interface =====|"interfaces"\s*:\s*\{`)
	// dnsmasq's dhcp-hostsfile has lines without the option's name.
	dnsmasqHostsMark = lazyregexp.New(`(?m)^([^#\n]*,)?(set|id|tag):|^[^#\n]*,[^#\n]*,([0-9]+[mhdw]|infinite)[ \t]*$`)
)

// detect returns the format of a file. The hosts format has no mark, so it gets the remaining files.
func detect(text string) string {
	if line, _, _ := findHeader(text); line > 0 && !strings.HasPrefix(text, "#node,") {
		return "csv"
	}
	switch {
	case dnsmasqMark().MatchString(text):
		return "dnsmasq"
	case keaMark().MatchString(text):
		return "kea"
	case cobblerMark().MatchString(text):
		return "cobbler"
	case xcatMark().MatchString(text):
		return "xcat"
	case warewulfMark().MatchString(text):
		return "warewulf"
	case iscMark().MatchString(text):
		return "isc"
	case dnsmasqHostsMark().MatchString(text):
		return "dnsmasq"
	}
	return "hosts"
}

// at names a line of the current file. Line 0 stands for the whole file.
func (r *reader) at(line int) string {
	if line == 0 {
		return r.file
	}
	return fmt.Sprintf("%s:%d", r.file, line)
}

func (r *reader) fail(line int, format string, args ...any) { r.failAt(r.at(line), format, args...) }

func (r *reader) failAt(origin, format string, args ...any) {
	if r.failures++; r.failures <= maxListed {
		r.problems = append(r.problems, origin+": "+truncate.Bytes(fmt.Sprintf(format, args...), 400))
	}
}

func (r *reader) note(line int, format string, args ...any) {
	text := r.at(line) + ": " + truncate.Bytes(fmt.Sprintf(format, args...), 400)
	switch n := len(r.list.Notes); {
	case n < maxListed && !slices.Contains(r.list.Notes, text):
		r.list.Notes = append(r.list.Notes, text)
	case n == maxListed:
		r.list.Notes = append(r.list.Notes, "there are more notes like these")
	}
}
