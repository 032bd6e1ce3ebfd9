package nodefile

import (
	"cmp"
	"errors"
	"iter"
	"maps"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"dominion/internal/input"
)

// warewulfNode is a node or a profile of Warewulf 4. The key of the image differs between its versions.
type warewulfNode struct {
	Profiles  []string                  `yaml:"profiles"`
	Comment   string                    `yaml:"comment"`
	Cluster   string                    `yaml:"cluster name"`
	Image     string                    `yaml:"image name"`
	Container string                    `yaml:"container name"`
	Primary   string                    `yaml:"primary network"`
	Devices   map[string]warewulfDevice `yaml:"network devices"`
	IPMI      struct {
		Addr     string `yaml:"ipaddr"`
		User     string `yaml:"username"`
		Password string `yaml:"password"`
	} `yaml:"ipmi"`
}

type warewulfDevice struct {
	MAC     string `yaml:"hwaddr"`
	Addr    string `yaml:"ipaddr"`
	Primary string `yaml:"primary"`
}

// warewulf reads nodes.conf, or the output of wwctl node export, which has the nodes at its top.
func (r *reader) warewulf(text string) {
	top := r.parseYAML(text)
	nodes, profiles := top, make(map[string]warewulfNode)
	for key, value := range pairs(top) {
		switch key.Value {
		case "nodes":
			nodes = value
		case "nodeprofiles":
			for name, p := range pairs(value) {
				var profile warewulfNode
				r.decodeYAML(name, p, &profile)
				profiles[name.Value] = profile
			}
			if nodes == top {
				nodes = nil
			}
		}
	}
	for name, value := range pairs(nodes) {
		var n warewulfNode
		if r.decodeYAML(name, value, &n) {
			r.add(r.warewulfEntry(name, n, profiles))
		}
	}
}

func (r *reader) warewulfEntry(name *yaml.Node, n warewulfNode, profiles map[string]warewulfNode) entry {
	e := entry{line: name.Line, name: name.Value, optional: true}
	e.set(Description, n.Comment)
	for _, p := range n.Profiles { // the last profile is the most specific one
		if p != "default" {
			e.set(Group, p)
		}
	}
	n.inherit(n.Profiles, profiles, make(map[string]bool))
	if e.fields[Group] == "" {
		e.set(Group, n.Cluster)
	}
	r.setImage(&e, cmp.Or(n.Image, n.Container))
	e.setBMC("ipmi", n.IPMI.Addr, n.IPMI.User, n.IPMI.Password)
	rank := func(device string) int {
		return slices.Index([]bool{device == n.Primary || n.Devices[device].Primary == "true", device == "default", true}, true)
	}
	for _, device := range slices.SortedFunc(maps.Keys(n.Devices), func(a, b string) int { return cmp.Or(rank(a)-rank(b), strings.Compare(a, b)) }) {
		if d := n.Devices[device]; d.MAC != "" {
			e.cards = append(e.cards, rawCard{d.MAC, d.Addr})
		}
	}
	return e
}

// inherit fills the empty settings from profiles. A later profile wins, and profiles may have profiles.
func (n *warewulfNode) inherit(names []string, profiles map[string]warewulfNode, seen map[string]bool) {
	for _, name := range slices.Backward(names) {
		if seen[name] {
			continue
		}
		seen[name] = true
		p := profiles[name]
		n.Image, n.Cluster, n.Primary = cmp.Or(n.Image, n.Container, p.Image, p.Container), cmp.Or(n.Cluster, p.Cluster), cmp.Or(n.Primary, p.Primary)
		n.IPMI.User, n.IPMI.Password = cmp.Or(n.IPMI.User, p.IPMI.User), cmp.Or(n.IPMI.Password, p.IPMI.Password)
		n.inherit(p.Profiles, profiles, seen)
	}
}

// parseYAML returns the top of a document, or nil after a failure.
func (r *reader) parseYAML(text string) *yaml.Node {
	var doc yaml.Node
	if err := yaml.Unmarshal([]byte(text), &doc); err != nil {
		hint := ""
		if what := input.Pasted(text); what != "" {
			hint = "; the file has " + what
		} else if strings.Contains(text, "\n\t") {
			hint = "; YAML must be indented with blanks, not tabs"
		}
		r.fail(0, "it is not valid YAML: %s%s", strings.TrimPrefix(err.Error(), "yaml: "), hint)
		return nil
	}
	if len(doc.Content) == 0 {
		return nil
	}
	return doc.Content[0]
}

// decodeYAML decodes the value of a key. The decoder's messages name Go types and may quote a password, so
// only their line is shown.
func (r *reader) decodeYAML(key, value *yaml.Node, to any) bool {
	err := value.Decode(to)
	if bad, ok := errors.AsType[*yaml.TypeError](err); ok && len(bad.Errors) > 0 {
		line, _, _ := strings.Cut(bad.Errors[0], ":")
		r.fail(key.Line, "%.80q has a repeated key, or a value of the wrong kind, in %s", key.Value, line)
	} else if err != nil {
		r.fail(key.Line, "the settings of %.80q cannot be read", key.Value)
	}
	return err == nil
}

// pairs yields the keys and values of a mapping, in their order. Any other node has none.
func pairs(n *yaml.Node) iter.Seq2[*yaml.Node, *yaml.Node] {
	return func(yield func(key, value *yaml.Node) bool) {
		for i := 0; n != nil && n.Kind == yaml.MappingNode && i+1 < len(n.Content); i += 2 {
			if !yield(n.Content[i], n.Content[i+1]) {
				return
			}
		}
	}
}
