package assistant

import (
	"context"
	"slices"
	"strings"

	"dominion/call"
	"dominion/internal/text/input"
	"dominion/module"
)

const methodsHelp = `Searches the methods that machines offer, or shows the arguments and the output of one. The field
"tool" says how you may call a method: with "read", with "propose", or not at all ("none").`

type methodsArguments struct {
	Search string `json:"search,omitempty" jsonschema:"words from a method's name or description; default: all methods that you may call"`
	Name   string `json:"name,omitempty" jsonschema:"the method to describe in full, such as package.upgrade"`
	Offset int    `json:"offset,omitempty" jsonschema:"the next_offset of the previous page"`
}

type methodRow struct {
	Name   string        `json:"name"`
	Doc    string        `json:"doc"`
	Effect module.Effect `json:"effect"`
	Tool   string        `json:"tool"`
}

// methodAnswer has a row for each argument, and then for each field of the output.
type methodAnswer struct {
	methodRow
	Timeout string `json:"timeout"`
	page
}

type fieldRow struct {
	Of string `json:"of"` // Of is args or result.
	module.Field
}

func listMethods(_ context.Context, c *session, in methodsArguments) (any, error) {
	if in.Name != "" {
		return c.describeMethod(in.Name, in.Offset)
	}

	found := c.searchMethods(strings.Fields(strings.ToLower(in.Search)))
	if len(found) == 0 {
		return nil, advise(call.Errorf(call.NotFound, "no method matches %.80q", in.Search),
			"Omit \"search\" to list all methods that you may call. facts.all and metric.read return many values, "+
				"such as the uptime.")
	}
	answer := new(page)
	return answer, answer.fill(answer, in.Offset, len(found), func(i int) any { return c.buildMethodRow(found[i]) })
}

// searchMethods returns the methods that have most of the words. Without words it returns those that the login may use.
func (c *session) searchMethods(words []string) (found []module.Schema) {
	best := 1
	for _, m := range c.access.methods {
		isUsable := c.access.findUse(m.Name) != "none"
		if !isUsable && (len(words) == 0 || strings.HasPrefix(m.Name, "func.")) {
			continue
		}

		text, score := strings.ToLower(m.Name+" "+m.Doc), 0
		for _, word := range words {
			if strings.Contains(text, word) {
				score++
			}
		}
		if score > best {
			best, found = score, nil
		}
		if score == best || len(words) == 0 {
			found = append(found, m)
		}
	}
	return found
}

func (c *session) buildMethodRow(m module.Schema) methodRow {
	return methodRow{m.Name, cutText(m.Doc, 2000), m.Effect, c.access.findUse(m.Name)}
}

func (c *session) describeMethod(name string, offset int) (any, error) {
	m, err := c.findMethod(name)
	if err != nil {
		return nil, err
	}

	answer := &methodAnswer{methodRow: c.buildMethodRow(m), Timeout: cutText(m.Timeout, 40)}
	return answer, answer.fill(answer, offset, len(m.Fields)+len(m.Output), func(i int) any {
		if i < len(m.Fields) {
			return fieldRow{"args", m.Fields[i]}
		}
		return fieldRow{"result", m.Output[i-len(m.Fields)]}
	})
}

func (c *session) findMethod(name string) (module.Schema, error) {
	var names []string
	for _, m := range c.access.methods {
		names = append(names, m.Name)
	}
	if at := slices.Index(names, name); at >= 0 {
		return c.access.methods[at], nil
	}

	err := call.Errorf(call.NotFound, "unknown method %.80q", name)
	if near := input.Nearest(name, names); len(near) > 0 {
		err = call.Errorf(call.NotFound, "unknown method %.80q; did you mean %s?", name, near[0])
	}
	return module.Schema{}, advise(err, "Search for it with the \"methods\" tool.")
}
