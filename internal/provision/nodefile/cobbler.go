package nodefile

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"dominion/internal/input"
)

// cobblerSystem is a machine of Cobbler, with the keys of its files.
type cobblerSystem struct {
	Name       string                       `json:"name"`
	Hostname   string                       `json:"hostname"`
	Profile    string                       `json:"profile"`
	Comment    string                       `json:"comment"`
	Netboot    any                          `json:"netboot_enabled"` // a boolean; a number in old versions
	PowerType  string                       `json:"power_type"`
	PowerAddr  string                       `json:"power_address"`
	PowerUser  string                       `json:"power_user"`
	PowerPass  string                       `json:"power_pass"`
	Interfaces map[string]*cobblerInterface `json:"interfaces"`
}

type cobblerInterface struct {
	MAC    string `json:"mac_address"`
	Addr   string `json:"ip_address"`
	Type   string `json:"interface_type"`
	Master string `json:"interface_master"` // the bond or bridge that has the address
}

// cobbler reads the JSON files of systems, alone, in a list or one after the other, or the output of
// cobbler system report.
func (r *reader) cobbler(text string) {
	if t := strings.TrimSpace(text); !strings.HasPrefix(t, "{") && !strings.HasPrefix(t, "[") {
		r.cobblerReport(text)
		return
	}
	for d := json.NewDecoder(strings.NewReader(text)); ; {
		var raw json.RawMessage
		err := d.Decode(&raw)
		if errors.Is(err, io.EOF) {
			return
		}
		systems := make([]cobblerSystem, 1)
		if err == nil && raw[0] == '[' {
			err = json.Unmarshal(raw, &systems)
		} else if err == nil {
			err = json.Unmarshal(raw, &systems[0])
		}
		if err != nil {
			r.failJSON([]byte(text), "a system of Cobbler")
			return
		}
		for _, s := range systems {
			r.cobblerNode(0, s)
		}
	}
}

// cobblerReport reads lines of LABEL : VALUE. A system begins with its name.
func (r *reader) cobblerReport(text string) {
	var s cobblerSystem
	var netboot string
	card, start, line := new(cobblerInterface), 0, 0
	end := func() {
		if s.Netboot = netboot; len(s.Interfaces) > 0 { // distributions and profiles have none
			r.cobblerNode(start, s)
		}
	}
	system := map[string]*string{
		"Hostname": &s.Hostname, "Profile": &s.Profile, "Comment": &s.Comment, "Netboot Enabled": &netboot,
		"Power Management Type": &s.PowerType, "Power Management Address": &s.PowerAddr,
		"Power Management Username": &s.PowerUser, "Power Management Password": &s.PowerPass,
	}
	for l := range strings.Lines(text) {
		line++
		label, value, _ := strings.Cut(l, ":")
		label = strings.Join(strings.Fields(label), " ") // it may have no-break spaces
		switch value = strings.TrimSpace(value); label {
		case "Name":
			end()
			s, netboot, card, start = cobblerSystem{Name: value}, "", new(cobblerInterface), line
		case "Interface =====":
			if card = new(cobblerInterface); s.Interfaces == nil {
				s.Interfaces = make(map[string]*cobblerInterface)
			}
			s.Interfaces[value] = card
		case "MAC Address":
			card.MAC = value
		case "IP Address":
			card.Addr = value
		case "Interface Type":
			card.Type = value
		case "Master Interface":
			card.Master = value
		default:
			if to := system[label]; to != nil {
				*to = value
			}
		}
	}
	end()
}

func (r *reader) cobblerNode(line int, s cobblerSystem) {
	e := entry{line: line, name: s.Name, optional: true}
	if _, err := input.Name(s.Name); err != nil || isMAC(s.Name) { // a system may be named after its MAC address
		e.name = cmp.Or(s.Hostname, s.Name)
	}
	if isMAC(e.name) {
		e.name = ""
	}
	for _, name := range slices.Sorted(maps.Keys(s.Interfaces)) {
		card := s.Interfaces[name]
		if card == nil || card.MAC == "" || card.MAC == "random" || strings.EqualFold(card.Type, "bmc") {
			continue
		}
		if master := s.Interfaces[card.Master]; master != nil {
			card.Addr = cmp.Or(card.Addr, master.Addr)
		}
		e.cards = append(e.cards, rawCard{card.MAC, card.Addr})
	}
	if s.Profile != "<<inherit>>" {
		r.setImage(&e, s.Profile)
	}
	e.set(Description, s.Comment)
	switch netboot, err := input.Bool(fmt.Sprint(s.Netboot)); {
	case s.Netboot == nil || s.Netboot == "":
	case err != nil: // a guess could have an installed disk overwritten
		r.fail(line, "netboot of %.80q: %v", s.Name, err)
	case !netboot:
		e.set(Boot, "local")
	}
	switch {
	case strings.HasPrefix(s.PowerType, "ipmi"):
		e.setBMC("ipmi", s.PowerAddr, s.PowerUser, s.PowerPass)
	case s.PowerType == "redfish":
		e.setBMC("redfish", s.PowerAddr, s.PowerUser, s.PowerPass)
	}
	r.add(e)
}
