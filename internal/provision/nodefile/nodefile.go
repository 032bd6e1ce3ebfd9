// Package nodefile reads lists of nodes: spreadsheets, hosts files, configurations of DHCP servers, and the
// exports of Warewulf, xCAT and Cobbler. It joins what several lines or files say about one node.
//
// Warewulf's older spellings are understood, such as "ipmi ipaddr" for ipmi/ipaddr. So are Kea's extensions to JSON:
// comments, <?include?>, extra commas and numbers such as .5.
//
// A list of MAC addresses has no header. Each line has one of two forms, and any other word is an error:
//
//   - MAC[,MAC] [NAME] [ADDRESS], with the words in any order, describes a node. /etc/ethers has this form. Further
//     lines with the same name add network cards to that node.
//   - ADDRESS NAME... is the form of /etc/hosts. Such a line completes a node from another line or file: it supplies
//     the IP address if only the node's name is known, or the name if only its address is known.
package nodefile

import (
	"bytes"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"dominion/internal/text/input"
	"dominion/internal/text/lazyregexp"
	"dominion/internal/text/truncate"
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
	// Unsaid is set if the file gives only the node's address, so that the card keeps one of its own.
	Unsaid bool

	apart bool // the card does not share the node's address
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
	r := &reader{
		addrOf: make(map[string]netip.Addr), nameOf: make(map[netip.Addr]string), steps: baseSteps,
		remarks: make(map[string][]string), unread: make(map[string][]string), harmless: make(map[string]map[string]bool),
		patterns: make(map[string]*regexp.Regexp),
	}
	for _, f := range files {
		r.decode(f)
	}
	r.readSources()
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

// source is a decoded file.
type source struct {
	name, text, format string
	done               bool // it was read, perhaps as a part of another file
}

// reader collects the entries of all files.
type reader struct {
	sources  []*source
	open     []*source // the chain of includes
	file     string
	entries  []checked
	addrOf   map[string]netip.Addr // from /etc/hosts, by name or alias
	nameOf   map[netip.Addr]string
	steps    int                        // that spend still allows; negative: none
	harmless map[string]map[string]bool // the verdicts of leftovers, by patterns and key
	patterns map[string]*regexp.Regexp  // of xCAT, by their text
	remarks  map[string][]string        // nodes by text
	unread   map[string][]string        // nodes by key
	list     List
	problems []string
	failures int
}

// maxListed limits the problems that are shown.
const maxListed = 10

// colourCode matches what the log of a terminal has around coloured text.
var colourCode = lazyregexp.New(`\x1b\[[0-9;]*[mK]`)

// decode adds a file to the sources.
func (r *reader) decode(f File) {
	r.file = f.Name
	b, err := input.Text(f.Text)
	switch {
	case len(f.Text) > MaxSize:
		r.fail(0, "the file is larger than %d bytes", MaxSize)
		return
	case strings.HasPrefix(string(f.Text[:min(4, len(f.Text))]), "PK\x03\x04"):
		r.fail(0, "the file is a spreadsheet or an archive; save it as CSV")
		return
	case err != nil:
		r.fail(0, "%v", err)
		return
	case !utf8.Valid(b):
		lines := bytes.Split(b, []byte("\n"))
		r.fail(1+slices.IndexFunc(lines, func(l []byte) bool { return !utf8.Valid(l) }),
			"the line is not UTF-8; save the file as UTF-8")
		return
	}
	text := string(b)
	if strings.Contains(text, "\x1b") {
		text = colourCode().ReplaceAllString(text, "")
	}
	switch {
	case f.Format != "" && !slices.Contains(Formats(), f.Format):
		r.fail(0, "%.40q is not a supported format; use %s", f.Format, strings.Join(Formats(), ", "))
		return
	case isHostsTable(text): // it completes the files of any format
		f.Format = "hosts"
		r.hosts(text)
		text = ""
	case f.Format == "":
		f.Format = detect(text)
	}
	r.steps = min(r.steps+stepsPerByte*len(text), maxSteps)
	r.sources = append(r.sources, &source{name: f.Name, text: text, format: f.Format})
	r.list.Formats = append(r.list.Formats, f.Format)
}

// readSources reads the files of each program together, since they refer to each other.
func (r *reader) readSources() {
	programs := map[string]func([]*source){
		"dnsmasq": r.dnsmasq, "isc": r.isc, "kea": r.kea, "warewulf": r.warewulf, "xcat": r.xcat, "cobbler": r.cobbler,
	}
	byFormat := make(map[string][]*source)
	for _, f := range r.sources {
		byFormat[f.format] = append(byFormat[f.format], f)
	}
	for _, f := range r.sources {
		if read := programs[f.format]; read != nil && byFormat[f.format][0] == f {
			read(byFormat[f.format])
		}
	}
	for _, f := range r.sources { // last, because an included file may lack the marks of its format
		if r.file = f.name; f.format == "csv" {
			r.csv(f.text)
		} else if f.format == "hosts" && !f.done {
			r.hosts(f.text)
		}
	}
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
