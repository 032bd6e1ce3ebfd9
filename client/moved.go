package client

import (
	"encoding/json"
	"slices"
	"strings"
)

const (
	movedFile    = "moved" // It holds a moved in JSON.
	maxAddresses = 40
)

// moved has the addresses that a context has learnt from its overlord.
type moved struct {
	Home      string `json:"home"`      // They count only while config.yaml has this address.
	Addresses string `json:"addresses"` // They are tried in this order.
}

// readMoved returns the addresses of the overlord at home. Without a usable file that is home itself.
func readMoved(dir, home string) string {
	var m moved
	if b, err := readFile(dir, movedFile); err == nil && json.Unmarshal(b, &m) == nil && m.Home == home {
		if addresses, err := Address(m.Addresses); err == nil {
			return addresses
		}
	}
	return home
}

// learnAddresses saves what the overlord announces, behind the addresses that the context has. Such an address comes
// first only after it has worked, because this operator may have her own way to the overlord.
func learnAddresses(dir, home, known, active, announced string) {
	more, err := Address(announced)
	if err != nil { // There is no announcement, or the overlord was restored from before it.
		more = known
	}
	list := strings.Split(home, ",")
	if !slices.Contains(list, active) {
		list = slices.Insert(list, 0, active)
	}
	for address := range strings.SplitSeq(more, ",") {
		if !slices.Contains(list, address) && len(list) < maxAddresses {
			list = append(list, address)
		}
	}
	if next := strings.Join(list, ","); next != known {
		b, _ := json.Marshal(moved{home, next}) // Texts always encode.
		_ = writeFile(dir, movedFile, b)        // A login on a read-only disk must go on working.
	}
}

func (c *Context) hasLearnt(address string) bool {
	learnt := readMoved(c.dir, c.home)
	return learnt != c.home && slices.Contains(strings.Split(learnt, ","), address)
}
