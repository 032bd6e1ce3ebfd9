// Package perceussite reads a saved Perceus master: its state directory, and the output of perceus node show.
// It copies the site's files to a new state directory, and compares which scripts each node gets.
package perceussite

import (
	"errors"
	"fmt"
	"strconv"
	"strings"

	"dominion/internal/provision/mac"
	"dominion/internal/provision/nodefile"
	"dominion/internal/text/input"
	"dominion/target"
)

// ErrNodes is wrapped by every error of ParseNodes.
var ErrNodes = errors.New("not the output of perceus node show")

// Node is a node of Perceus, in the form that an overlord takes.
type Node struct {
	nodefile.Node
	// OldName and OldGroup are spelled as in Perceus, which allowed capitals and blanks.
	OldName, OldGroup string
	Unknown           []string // fields of the site's own that have a value
}

// ParseNodes reads the output of perceus node show: lines of "NAME: FIELD=VALUE", each node beginning with its
// nodeid. file is for messages.
func ParseNodes(file string, text []byte) ([]Node, error) {
	var nodes []Node
	line := 0
	for l := range strings.Lines(strings.ToValidUTF8(string(text), "?")) {
		line++
		name, pair, _ := strings.Cut(strings.TrimRight(l, "\r\n"), ": ")
		key, value, ok := strings.Cut(pair, "=")
		var err error
		switch {
		case strings.TrimSpace(l) == "", name == "WARNING":
		case ok && key == "nodeid":
			var n Node
			n, err = newNode(name, value)
			n.Origin = fmt.Sprintf("%s:%d", file, line)
			nodes = append(nodes, n)
		case !ok || len(nodes) == 0 || name != nodes[len(nodes)-1].OldName:
			err = errors.New("each node needs a line NAME: nodeid=MAC, and then lines NAME: FIELD=VALUE")
		default:
			err = nodes[len(nodes)-1].set(key, value)
		}
		if err != nil {
			return nil, fmt.Errorf("%w: %s:%d: %v", ErrNodes, file, line, err)
		}
	}
	if err := checkUnique(nodes); err != nil {
		return nil, fmt.Errorf("%w: %v", ErrNodes, err)
	}
	return nodes, nil
}

func newNode(name, id string) (Node, error) {
	n := Node{OldName: name}
	hw, err := mac.Parse(id)
	if err != nil {
		return n, err
	}
	if n.Name, err = input.Name(name); err != nil {
		return n, fmt.Errorf("%w; rename the node and its script directories in Perceus", err)
	}
	n.Cards = []nodefile.Card{{MAC: hw}}
	// Perceus prints 0 as an empty value.
	n.Fields = map[nodefile.Field]string{nodefile.Enabled: "false", nodefile.Debug: "0", nodefile.Group: "", nodefile.VNFS: ""}
	return n, nil
}

func (n *Node) set(key, value string) (err error) {
	if value == "" || value == "0" {
		return nil
	}
	switch key {
	case "group":
		n.OldGroup = value
		n.Fields[nodefile.Group], err = target.GroupName(folderName(value))
	case "vnfs":
		n.Fields[nodefile.VNFS] = folderName(value)
	case "desc":
		n.Fields[nodefile.Description] = value
	case "enabled": // the scripts of Perceus stop a node only if this is empty or 0
		n.Fields[nodefile.Enabled] = "true"
	case "debug":
		if level, err := strconv.Atoi(value); err != nil || level < 0 || len(value) > 1 {
			return fmt.Errorf("debug %.40q: use 0 to 9", value)
		}
		n.Fields[nodefile.Debug] = value
	case "hostname", "hwaddr", "ipaddr", "lastcontact", "status": // the name, and the last contact
	default:
		n.Unknown = append(n.Unknown, key)
	}
	return err
}

// folderName removes white space, as Perceus does to find a folder of scripts.
func folderName(s string) string { return strings.Join(strings.Fields(s), "") }

// checkUnique refuses names and groups that Perceus kept apart, and an overlord cannot.
func checkUnique(nodes []Node) error {
	names, groups := make(map[string]Node), make(map[string]Node)
	for _, n := range nodes {
		if other, ok := names[n.Name]; ok {
			return fmt.Errorf("%s and %s both describe %s; rename or remove one", other.Origin, n.Origin, n.Name)
		}
		group := n.Fields[nodefile.Group]
		if other, ok := groups[group]; ok && folderName(other.OldGroup) != folderName(n.OldGroup) {
			return fmt.Errorf("%s and %s: the groups %q and %q differ only in case; rename one", other.Origin, n.Origin, other.OldGroup, n.OldGroup)
		}
		names[n.Name], groups[group] = n, n
	}
	return nil
}
