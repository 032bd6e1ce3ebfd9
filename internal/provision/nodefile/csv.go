package nodefile

import (
	"cmp"
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"dominion/internal/provision/mac"
	"dominion/internal/text/input"
	"dominion/internal/text/lazyregexp"
)

// The columns that are not settings.
const (
	nameColumn Field = "name"
	macColumn  Field = "mac"
	addrColumn Field = "ip"
	// cardsColumn has MAC=ADDRESS for some cards, as node list prints it.
	cardsColumn Field = "card_ips"
)

// headerSpellings has the headers of each column but that of the names, in the form of input.HeadingKey.
const headerSpellings = `ip: ip ipaddr ipaddress ipv4 ipv4address fixedaddress
card_ips: cardips
group: group groupname
vnfs: vnfs vnfsname capsule image imagename
enabled: enabled
debug: debug
boot: boot
description: description desc comment comments note notes
bmc: bmc bmcip bmcaddress bmcipaddress bmcurl ipmi ipmiip ipmiaddress
bmc_user: bmcuser bmcusername ipmiuser ipmiusername
bmc_password: bmcpassword ipmipassword`

var (
	macHeader = lazyregexp.New(`(mac|macaddr|macaddress|hwaddr|hwaddress|hardwareaddress|physicaladdress|ethernetaddress|nodeid|guid)(e?s)?[0-9]*$|^mac(address)?(eth|en|nic|lan|ib)`)
	// The MAC address of a BMC must not become one that boots.
	bmcHeader = lazyregexp.New(`bmc|ipmi|ilo|drac|imm|xcc|oob|mgmt|management|wifi|wlan`)
	// encoding/csv refuses these at the end of a row.
	blanksAfterQuote = lazyregexp.New(`(?m)" +$`)
	// Without these words, the headers of a card's two columns are equal.
	macWord  = lazyregexp.New(`(mac|hw|hardware|physical|ethernet)addr(ess)?|mac`)
	addrWord = lazyregexp.New(`ip(?:v4)?(?:addr(?:ess)?)?([0-9]*)$|^ip(?:v4)?(?:addr(?:ess)?)?`)
)

// pairColumns finds the columns with the address of one card, such as ADMIN_IP beside ADMIN_MAC. It returns
// their numbers by those of the MAC columns.
func pairColumns(header []string) map[int]int {
	macOf, pairs := make(map[string]int), make(map[int]int)
	for i, h := range header {
		if columnOf(h) == macColumn {
			macOf[macWord().ReplaceAllString(input.HeadingKey(h), "")] = i
		}
	}
	for i, h := range header {
		card := addrWord().ReplaceAllString(input.HeadingKey(h), "$1")
		if j, ok := macOf[card]; ok && card != input.HeadingKey(h) && columnOf(h) == "" {
			pairs[j] = i
			delete(macOf, card)
		}
	}
	return pairs
}

// columnOf returns the meaning of a header, or "".
func columnOf(header string) Field {
	if input.IsNameHeading(header) {
		return nameColumn
	}
	key := input.HeadingKey(header)
	for line := range strings.Lines(headerSpellings) {
		if field, spellings, _ := strings.Cut(line, ":"); slices.Contains(strings.Fields(spellings), key) {
			return Field(field)
		}
	}
	if len(key) < 30 && macHeader().MatchString(key) && !bmcHeader().MatchString(key) {
		return macColumn
	}
	return ""
}

func newCSV(text string, comma rune) *csv.Reader {
	c := csv.NewReader(strings.NewReader(text))
	c.Comma, c.FieldsPerRecord, c.TrimLeadingSpace = comma, -1, comma != '\t'
	return c
}

// findHeader looks for the header of a table, which may follow a title. line is 0 if there is none. rest
// begins with the header.
func findHeader(text string) (line int, comma rune, rest string) {
	const mostLines, longest = 30, 4096
	rest = text
	for l := range strings.Lines(text) {
		if line++; line > mostLines {
			break
		}
		for _, comma := range ",;\t|" {
			if len(l) > longest || strings.HasPrefix(strings.TrimSpace(l), "#") {
				break
			}
			if cells, err := newCSV(l, comma).Read(); err == nil && isHeader(cells) {
				return line, comma, rest
			}
		}
		rest = rest[len(l):]
	}
	return 0, 0, ""
}

func isHeader(cells []string) bool {
	known, identifies := 0, false
	for _, cell := range cells {
		if _, err := mac.ParseCard(cell); err == nil || strings.ContainsAny(cell, "={") {
			return false
		}
		if c := columnOf(cell); c != "" {
			known, identifies = known+1, identifies || c == nameColumn || c == macColumn
		}
	}
	return identifies && known >= 2
}

func (r *reader) csv(text string) {
	first, comma, rest := findHeader(text)
	if first == 0 {
		r.fail(0, "the file has no header; the first line must name the columns, such as name,mac,group")
		return
	}
	var header []string
	var columns []Field
	var pairs map[int]int
	r.rows(rest, comma, first, func(line int, cells []string) {
		switch {
		case header == nil:
			header, pairs = cells, pairColumns(cells)
			columns = r.columns(line, cells, pairs)
		case input.IsErrorValue(cells[0]):
			r.fail(line, input.ErrorValue, cells[0])
		case columns == nil, slices.Equal(cells, header), strings.HasPrefix(cells[0], "#"):
		case !slices.ContainsFunc(cells, isMAC) && input.IsTotal(cmp.Or(cells...)):
			r.fail(line, input.TotalRow, cmp.Or(cells...))
		case isSecondHeader(cells, header):
			r.fail(line, input.SecondTable, cmp.Or(cells...))
			columns = nil
		case len(cells) > len(columns) && strings.Join(cells[len(columns):], "") != "":
			r.fail(line, "the row has %d cells, and the header has %d; put a cell that contains %q in double quotes", len(cells), len(columns), comma)
		default:
			r.addRow(line, columns, pairs, cells)
		}
	})
}

// isSecondHeader reports whether a row is the header of another table. A row with a MAC address is a node's.
func isSecondHeader(cells, header []string) bool {
	isNameHeading := func(cell string) bool { return slices.Contains(header, cell) && input.IsNameHeading(cell) }
	return !slices.ContainsFunc(cells, isMAC) && (slices.ContainsFunc(cells, isNameHeading) || isHeader(cells))
}

// rows calls take for each row that is not empty, with trimmed cells. first is the number of text's first line.
func (r *reader) rows(text string, comma rune, first int, take func(line int, cells []string)) {
	for c := newCSV(blanksAfterQuote().ReplaceAllString(text, `"`), comma); ; {
		cells, err := c.Read()
		if errors.Is(err, io.EOF) {
			return
		}
		if bad, ok := errors.AsType[*csv.ParseError](err); ok {
			r.fail(first+bad.StartLine-1, `a double quote is missing or stray; inside a quoted cell, use "" for a double quote`)
			return
		}
		for i := range cells {
			cells[i] = strings.TrimSpace(cells[i])
		}
		if line, _ := c.FieldPos(0); strings.Join(cells, "") != "" {
			take(first+line-1, cells)
		}
	}
}

// columns returns the meaning of each header, or nil if two have the same meaning.
func (r *reader) columns(line int, header []string, pairs map[int]int) []Field {
	known := []string{"name", "mac", "ip", "group", "vnfs", "enabled", "debug", "boot", "description", "bmc"}
	columns := make([]Field, len(header))
	var ignored []string
	paired := make(map[int]bool)
	for _, i := range pairs {
		paired[i] = true
	}
	for i, h := range header {
		c := columnOf(h)
		if j := slices.Index(columns, c); c != "" && c != macColumn && j >= 0 {
			r.fail(line, "the columns %.40q and %.40q both set the field %s; remove or rename one", header[j], h, c)
			return nil
		}
		if columns[i] = c; c != "" || h == "" || paired[i] {
			continue
		}
		text := fmt.Sprintf("%.40q", h)
		if near := input.Nearest(h, known); len(near) > 0 && !slices.ContainsFunc(header, func(o string) bool { return columnOf(o) == Field(near[0]) }) {
			text += " (did you mean " + near[0] + "?)"
		}
		ignored = append(ignored, text)
	}
	for some := range slices.Chunk(ignored, 30) {
		r.note(line, "ignored columns: %s", strings.Join(some, ", "))
	}
	return columns
}

// addRow reads a row. An empty cell changes nothing, and a dash removes a setting.
func (r *reader) addRow(line int, columns []Field, pairs map[int]int, cells []string) {
	var own []string
	e := entry{line: line, fields: make(map[Field]string)}
	for i, cell := range cells[:min(len(cells), len(columns))] {
		switch c := columns[i]; {
		case c == "" || cell == "":
		case input.IsErrorValue(cell):
			r.fail(line, input.ErrorValue, cell)
			return
		case cell == "-" && (c == Group || c == VNFS || c == Description || c == BMC):
			e.fields[c] = ""
		case cell == "-":
		case c == nameColumn:
			e.name = cell
		case c == addrColumn:
			e.addr = cell
		case c == macColumn:
			addr := ""
			if j, ok := pairs[i]; ok && j < len(cells) && cells[j] != "-" {
				addr = cells[j]
			}
			for _, word := range splitMACs(cell) {
				e.cards = append(e.cards, rawCard{mac: word, addr: addr})
			}
		case c == cardsColumn:
			own = input.List(strings.ReplaceAll(cell, ";", ","))
		case c == Description:
			e.fields[c] = input.UnescapeCell(cell)
		default:
			e.fields[c] = cell
		}
	}
	for i, j := range pairs {
		if max(i, j) < len(cells) && strings.Trim(cells[i], "-") == "" && strings.Trim(cells[j], "-") != "" {
			e.remarks = append(e.remarks, moreAddrs)
		}
	}
	at := slices.Index(columns, cardsColumn)
	for i, c := range e.cards {
		e.cards[i].unsaid = c.addr == "" && len(pairs) == 0 && (at < 0 || at >= len(cells) || cells[at] == "")
	}
	if err := e.placeCardAddrs(own); err != nil {
		r.fail(line, "%v", err)
		return
	}
	r.add(e)
}

// placeCardAddrs gives cards their own addresses, from words like MAC=ADDRESS and MAC=none.
func (e *entry) placeCardAddrs(words []string) error {
	if len(words) > maxCards {
		return fmt.Errorf("card_ips lists more than %d network cards", maxCards)
	}
	for _, word := range words {
		card, addr, found := strings.Cut(word, "=")
		hw, err := mac.ParseCard(card)
		i := slices.IndexFunc(e.cards, func(c rawCard) bool {
			other, _ := mac.ParseCard(c.mac) // the entry's check reports a mistake
			return slices.Equal(other, hw)
		})
		switch {
		case err != nil || !found || i < 0:
			return fmt.Errorf("card_ips has the invalid entry %.60q; use MAC=ADDRESS with one of the row's MAC "+
				"addresses", word)
		case strings.EqualFold(addr, "none"):
			e.cards[i].apart = true
		default:
			e.cards[i].addr = addr
		}
	}
	return nil
}

// splitMACs splits a cell into addresses. Blanks may also stand between the octets of one address.
func splitMACs(cell string) (all []string) {
	for _, part := range strings.FieldsFunc(cell, func(c rune) bool { return strings.ContainsRune(",;|/\n[]\"'=", c) }) {
		if words := strings.Fields(part); len(words) > 0 && len(words[0]) == 2 {
			all = append(all, part)
		} else {
			all = append(all, words...)
		}
	}
	return all
}
