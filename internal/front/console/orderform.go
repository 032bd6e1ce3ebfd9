package console

import (
	"cmp"
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"dominion/call"
	"dominion/client"
	"dominion/internal/front/order"
	"dominion/internal/text/input"
	"dominion/internal/text/mask"
	"dominion/internal/work/callargs"
	"dominion/module"
	"dominion/rollout"
)

// argumentPrefix begins the names of a form's fields that are arguments of the method.
const argumentPrefix = "arg."

// emptyPrefix begins the names of the checkboxes that give a required argument the empty value. An empty field alone
// does not, because it may have been forgotten.
const emptyPrefix = "empty."

// formField is the control for one argument.
type formField struct {
	module.Field
	Key, Value string
	Given      bool   // The form has a value, which may be a secret.
	Control    string // It is checkbox, select, textarea, password or text.
	Choices    []string
	Hint       string
	MayBeEmpty bool
	IsEmpty    bool // IsEmpty reports whether the form asks for the empty value.
}

func takesLines(f module.Field) bool {
	return strings.HasPrefix(f.Type, "[]") || strings.HasPrefix(f.Type, "map[")
}

// listFields returns the controls of a method. They take the arguments of all its versions, and never hold a secret.
func listFields(versions []module.Schema, form url.Values) (fields []formField) {
	for _, s := range versions {
		for _, f := range s.Fields {
			if callargs.HasDefault(s.Name, f.Name) { // A checkbox could not say false.
				f.Default = "true"
			}
			isListed := slices.ContainsFunc(fields, func(o formField) bool { return o.Name == f.Name })
			if !isListed && (f.Name != "dry_run" || !order.HasDryRun(s)) {
				fields = append(fields, newFormField(f, form))
			}
		}
	}
	return fields
}

func newFormField(f module.Field, form url.Values) formField {
	c := formField{Field: f, Key: argumentPrefix + f.Name, Control: "text"}
	if c.Given = form.Get(c.Key) != ""; !f.Secret {
		c.Value = form.Get(c.Key)
	}
	c.MayBeEmpty = f.Required && f.Type == "bytes" && cmp.Or(f.Min, "0") == "0"
	c.IsEmpty = c.MayBeEmpty && !c.Given && form.Has(emptyPrefix+f.Name)
	most, _ := strconv.Atoi(f.Max) // Without a limit a text is taken for a short one.
	switch {
	case f.Type == "map[string]string":
		c.Control, c.Hint = "textarea", "one KEY=VALUE per line"
	case takesLines(f):
		c.Control, c.Hint = "textarea", "one per line"
		if len(f.Enum) > 0 {
			c.Hint += ": " + strings.Join(f.Enum, ", ")
		}
	case f.Type == "bool" && f.Default != "true" && !f.Required:
		c.Control = "checkbox"
	case f.Type == "bool":
		c.Control, c.Choices = "select", []string{"true", "false"}
	case len(f.Enum) > 0:
		c.Control, c.Choices = "select", f.Enum
	case f.Type == "bytes" || f.Type == "string" && (most > 8192 || f.Name == "script"):
		c.Control = "textarea"
	case f.Secret:
		c.Control = "password"
	case f.Type != "string":
		c.Hint = cmp.Or(f.Unit, strings.NewReplacer("int", "a whole number", "float", "a number").Replace(f.Type))
	}
	return c
}

// divideFields returns the fields that a form shows at once, and the others. A short form shows all.
func divideFields(fields []formField) (usual, rare []formField) {
	for i, f := range fields {
		if f.Required || i == 0 || len(fields) <= 4 {
			usual = append(usual, f)
		} else {
			rare = append(rare, f)
		}
	}
	return usual, rare
}

// argumentWords has a form's arguments as words of the command line, in three forms.
type argumentWords struct {
	exact []string
	page  []string // These hide every secret.
	asked []string // These hide only passwords.
}

func readArguments(fields []formField, form url.Values) (w argumentWords) {
	for _, f := range fields {
		values := []string{form.Get(f.Key)}
		if takesLines(f.Field) {
			values = strings.Split(values[0], "\n")
		}
		for _, value := range values {
			if value == "" && !f.IsEmpty {
				continue
			}
			exact := f.Name + "=" + value
			asked, key := exact, ""
			if f.Type == "map[string]string" {
				key, _, _ = strings.Cut(value, "=")
				key += "="
			} else if strings.HasPrefix(value, "@") && (f.Secret || f.Type == "bytes") {
				asked = f.Name + "=@" + value // The command line would read a file.
			}
			page := asked
			if f.Secret && !f.IsEmpty {
				page = f.Name + "=" + key + "@FILE"
			}
			if f.Secret && key == "" && mask.IsSecretName(f.Name) {
				asked = page
			}
			w.exact, w.page, w.asked = append(w.exact, exact), append(w.page, page), append(w.asked, asked)
		}
	}
	return w
}

// parseArguments is module.ParseArgsOf, with a gentler error for a form that is not filled in yet.
func parseArguments(versions []module.Schema, words []string, form url.Values) ([]byte, error) {
	args, err := module.ParseArgsOf(versions, words)
	for _, f := range versions[0].Fields {
		isUnfilled := form.Get(argumentPrefix+f.Name) == "" && !form.Has(emptyPrefix+f.Name)
		if err != nil && f.Required && isUnfilled {
			return nil, fmt.Errorf("fill in the field %s", f.Name)
		}
	}
	return args, err
}

// readOptions returns the options of a form, and the flags that stand for them. A dry run has no stages, and waits for
// nobody.
func readOptions(form url.Values, dryRun bool) (o client.Options, flags []string, err error) {
	get := func(key string) string { return strings.TrimSpace(form.Get(key)) }
	o = client.Options{Exclude: get("exclude"), Where: get("where"), Comment: get("comment"), Private: form.Has("private")}
	flags = appendFlags(nil, "--exclude", o.Exclude, "--where", o.Where, "--comment", o.Comment,
		"--timeout", get("timeout"))
	if o.Private {
		flags = append(flags, "--private")
	}
	if o.DuringMaintenance = form.Has("during-maintenance"); o.DuringMaintenance {
		flags = append(flags, "--during-maintenance")
	}
	if get("timeout") != "" {
		if o.Timeout, err = input.Duration(get("timeout")); err != nil || o.Timeout < 0 {
			return o, flags, call.Errorf(call.Invalid, "timeout %q: enter a duration such as 10m, or 0", get("timeout"))
		}
		o.Timeout = cmp.Or(o.Timeout, -1)
	}
	if dryRun {
		return o, append(flags, "--dry-run"), nil
	}
	if flags = appendFlags(flags, "--wait-for", get("wait-for")); get("wait-for") != "" {
		if o.Wait, err = input.DurationWithUnit(get("wait-for")); err != nil {
			return o, flags, call.Errorf(call.Invalid, "wait for %q: enter a duration such as 24h", get("wait-for"))
		}
	}
	if o.Rollout, err = readStages(form); err == nil && o.Rollout.On() {
		flags = append(flags, strings.Fields(o.Rollout.String())...)
	}
	return o, flags, err
}

func readStages(form url.Values) (r rollout.Rules, err error) {
	r.Confirm, r.IgnoreUnreachable = form.Has("confirm"), form.Has("ignore-unreachable")
	r.NoTurn = form.Has("no-turn")
	r.NoHealthCheck = form.Has("no-health-check")
	given := r.Confirm || r.IgnoreUnreachable || r.NoTurn || r.NoHealthCheck
	for _, f := range []struct {
		key  string
		read func(string)
	}{
		{"canary", func(s string) { r.Canary, err = rollout.ParseStages(s) }},
		{"batch", func(s string) { r.Batch, err = rollout.ParseBatch(s) }},
		{"max-failures", func(s string) { r.MaxFailures, err = rollout.ParseFailures(s) }},
		{"pause", func(s string) { r.Pause, err = input.DurationWithUnit(s) }},
		{"healthy-for", func(s string) { r.HealthyFor, err = input.DurationWithUnit(s) }},
		{"order-by", func(s string) { r.OrderBy = s }},
		{"one-per", func(s string) { r.OnePer = s }},
		{"not-after", func(s string) { r.NotAfter, err = rollout.ParseNotAfter(s) }},
	} {
		if text := strings.TrimSpace(form.Get(f.key)); text != "" {
			if f.read(text); err != nil {
				return r, err
			}
			given = true
		}
	}
	if given {
		err = r.Check()
	}
	return r, err
}
