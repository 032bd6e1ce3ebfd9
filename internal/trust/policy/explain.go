package policy

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"dominion/internal/text/input"
	"dominion/module"
)

// maxUnknown is the number of unknown methods that Unknown describes.
const maxUnknown = 20

// DenyAll returns a policy without lines, which stands in for one that cannot be read. Explain gives the reason.
func DenyAll(why string) *Policy { return &Policy{why: why} }

// WhyAllIsDenied returns the reason of DenyAll, and "" for any other policy.
func (p *Policy) WhyAllIsDenied() string {
	switch {
	case p == nil:
		return ""
	case p.digest != "":
		return p.also.WhyAllIsDenied()
	}
	return p.why
}

// Text returns the content of the policy's file. It is nil if the policy is nil or has no file. Do not change it.
func (p *Policy) Text() []byte {
	if p == nil {
		return nil
	}
	return p.text
}

// Lines returns the number of lines.
func (p *Policy) Lines() int { return len(p.lines) + len(p.teams) }

// Digest identifies the text of the policy's file. It is empty if the policy is nil or has no file.
func (p *Policy) Digest() string {
	if p == nil {
		return ""
	}
	return p.digest
}

// Explain returns a clause to append to a refusal that may surprise its reader, or "".
func (p *Policy) Explain(who Subject, name string) string {
	if p == nil {
		return ""
	}
	if p.why != "" {
		return "; " + p.why
	}
	if clause := cmp.Or(p.explainRoster(who, name), p.explainPlace(who, name)); clause != "" {
		return clause
	}
	head := guardOf(name)
	if head == "" && !IsNamedInFull(name) || !withinLimit(who.Name, name) || p.Somewhere(who, name) {
		return ""
	}
	for _, l := range p.findLines(who) {
		at := slices.IndexFunc(l.methods, func(m method) bool { return m.pattern.Match(name) })
		if at >= 0 {
			if slices.Contains(spelledOut, head) || IsNamedInFull(name) {
				return fmt.Sprintf("; in policy line %d, %q does not include it: add %s to the line's methods",
					l.number, l.methods[at].text, name)
			}
			return fmt.Sprintf("; in policy line %d, %q does not include the administrative actions %s: add %s to "+
				"the line's methods",
				l.number, l.methods[at].text, strings.Join(guarded, ", "), name)
		}
	}
	return ""
}

// Unknown describes the patterns that can allow nothing: they match none of the methods, and no administrative action
// that their line could allow. All methods of the modules in opaque count as known. It also warns of conditions.
func (p *Policy) Unknown(methods []module.Schema, opaque []string) (warnings []string) {
	if p == nil {
		return nil
	}
	names := []string{Maintenance.Name, CloseEvents.Name} // They are rights on machines, as a method is.
	for _, s := range methods {
		names = append(names, s.Name)
	}
	var actions []string
	for _, a := range Actions() {
		actions = append(actions, a.Rights()...)
	}
	known := make(map[string]bool) // Many lines repeat a pattern.
	for _, l := range p.lines {
		for _, m := range l.methods {
			first, _, _ := strings.Cut(m.text, ".")
			if known[m.text] = known[m.text] || slices.Contains(opaque, first) ||
				slices.ContainsFunc(names, m.covers); known[m.text] {
				continue
			}
			switch administers := slices.ContainsFunc(actions, m.covers); {
			case administers && l.all:
			case len(warnings) == maxUnknown:
				return append(warnings, "the policy has more unknown methods")
			case administers:
				warnings = append(warnings, fmt.Sprintf("policy line %d: %.80q matches only administrative actions, "+
					`which need a line with targets: "*"`, l.number, m.text))
			default:
				warnings = append(warnings, fmt.Sprintf("policy line %d: %.80q matches no known method or action%s",
					l.number, m.text, suggestMethod(m.text, slices.Concat(names, actions))))
			}
		}
	}
	return append(warnings, p.warnOfConditions(methods)...)
}

// UnknownGroups describes the lines that name a missing group or site. See WithGroups and WithHosts.
func (p *Policy) UnknownGroups() (warnings []string) {
	if p == nil || p.group == nil {
		return nil
	}
	for _, l := range p.lines {
		if sites := p.listUnknownSites(&l); len(sites) > 0 && len(warnings) < maxUnknown {
			warnings = append(warnings, fmt.Sprintf("policy line %d has at: %.200s, which is no sub-overlord of this "+
				"overlord; see: dominion map show", l.number, strings.Join(sites, ", ")))
		}
		if l.targets == nil {
			continue
		}
		for _, name := range l.targets.Groups() {
			if _, ok := p.groupsAmong(nil)(name); ok {
				continue
			}
			if len(warnings) == maxUnknown {
				return append(warnings, "the policy has more unknown groups")
			}
			warnings = append(warnings, fmt.Sprintf("policy line %d allows nothing, because the group @%s does not "+
				"exist, or its condition uses something other than labels; see: dominion group list", l.number, name))
		}
	}
	return warnings
}

// suggestMethod returns a clause with the name or the module that a pattern probably means.
func suggestMethod(pattern string, names []string) string {
	if !strings.Contains(pattern, ".") || strings.HasSuffix(pattern, ".*") {
		modules := make([]string, len(names))
		for i, n := range names {
			first, _, _ := strings.Cut(n, ".")
			modules[i] = first + ".*"
		}
		pattern, names = strings.TrimSuffix(pattern, ".*")+".*", modules
	}
	if near := input.Nearest(pattern, names); len(near) > 0 {
		return "; did you mean " + near[0] + "?"
	}
	return "; dominion modules lists the methods"
}

// Written is a line as its author wrote it.
type Written struct {
	Line int               `json:"line"`
	Keys map[string]string `json:"keys"`
}

// String returns the line in YAML.
func (w Written) String() string {
	var parts []string
	for _, key := range slices.Concat(keys, approvalKeys) {
		if text, ok := w.Keys[key]; ok {
			if strings.Trim(text, "abcdefghijklmnopqrstuvwxyz0123456789._") != "" {
				text = "'" + strings.NewReplacer("'", "''", "\n", " ").Replace(strings.TrimSpace(text)) + "'"
			}
			parts = append(parts, key+": "+text)
		}
	}
	return "{" + strings.Join(parts, ", ") + "}"
}

// ListLines returns all lines, in the order of the file.
func (p *Policy) ListLines() (out []Written) {
	if p == nil {
		return nil
	}
	for _, l := range slices.Concat(p.teams, p.lines) {
		out = append(out, Written{l.number, l.written})
	}
	slices.SortStableFunc(out, func(a, b Written) int { return a.Line - b.Line })
	return out
}

// ListLinesOf returns the lines that are for an operator. It cuts a target that may name machines hidden from her.
func (p *Policy) ListLinesOf(who Subject) (out []Written) {
	if p == nil {
		return nil
	}
	seesAll := p.ViewOf(who).HasAll(Names)
	for _, l := range p.findLines(who) {
		w := Written{l.number, maps.Clone(l.written)}
		if kept, _, excludes := strings.Cut(w.Keys["targets"], "!"); excludes && !seesAll {
			w.Keys["targets"] = kept + "!…"
		}
		out = append(out, w)
	}
	return out
}
