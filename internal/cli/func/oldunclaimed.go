package funccmd

import (
	"errors"
	"io/fs"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"dominion/internal/func/funcd"
	"dominion/internal/text/nameset"
)

// The import accounts for all of its input. Code that reads a file or key thereby claims it, and reports its own
// problems. The rest gets the verdict of a rule, and whatever has no rule is missing.

// claims is the set of the files and directories that the import has dealt with.
type claims map[string]bool

func (c claims) add(file string) {
	if c != nil {
		c[file] = true
	}
}

// claim claims the spot's own path, or one below it. A directory is claimed with all that it contains.
func (s rootedPath) claim(below string) { s.claimed.add(filepath.Join(s.path, below)) }

// oldRule is the verdict on files or keys that the import does not read.
type oldRule struct {
	names []string // names has patterns of keys, or of paths below the root.
	did   string   // did is empty for Func's own program files, which get no row.
	note  string
}

// oldHomes are the directories that belonged to Func and certmaster alone.
var oldHomes = strings.Fields("etc/func etc/certmaster etc/pki/func etc/pki/certmaster var/lib/func var/lib/certmaster")

var fileRules = []oldRule{
	{strings.Fields("*/func/*/modules/__init__.py */func/*/modules/*.py[co] */func/*/modules/__pycache__ " +
		"*/facts/modules/fact_module.py */facts/modules/hardware.py */overlord/modules/copyfile.py " +
		"*/overlord/modules/getfile.py */overlord/modules/test.py */overlord/modules/utils.py"), "", ""},
	{[]string{"*/func/overlord/modules/*"}, didMiss, "the Python client loads no modules; make it a plain function"},
	{[]string{"*/func/minion/facts/modules/*"}, didMiss, "the agent will not load it; make it a program in facts.d"},
	{strings.Fields("etc/pki/func etc/pki/certmaster"), didNothing, "the fleet has its own keys and certificates"},
	{
		strings.Fields("*~ *.rpmnew *.rpmsave *.rpmorig *.dpkg-* */README etc/*/version etc/func/modules/Test.conf " +
			"var/lib/func/minion_cache var/lib/func/map.fleet */triggers/*/certmaster-sync"),
		didNothing, "it is not needed",
	},
	{[]string{"var/lib/certmaster/triggers/*/*/*"}, didMiss, "it will not run until you install it as a hook, in " +
		"the same subdirectory of /etc/dominion/hooks.d"},
	{strings.Fields("etc/func/modules/Bridge.conf etc/func/modules/Vlan.conf etc/func/modules/Nagios*.conf " +
		"etc/func/modules/filetracker.conf"), didDiffer, "the built-in and example modules do not read it"},
	{[]string{"var/lib/func/inventory"}, didDiffer, "func-inventory begins a new history, unless you copy this one"},
}

// keyRules apply to keys whose value is not off. See judgeKey.
var keyRules = []oldRule{
	{
		strings.Fields("log_level listen_port cadir cert_dir hash_function sync_certs certmaster certmaster_port " +
			"use_certmaster key_file cert_file ca_file crl_location method_log_dir puppet_inventory puppet_minion_cache"),
		didNothing, "",
	},
	{[]string{"autosign"}, didDiffer, "new machines wait for approval, unless you set autosign in overlord.yaml"},
	{[]string{"listen_addr"}, didDiffer, "set the address as listen, in overlord.yaml or minion.yaml"},
	{[]string{"minion_name"}, didDiffer, "the agent takes its host's name, unless you set name in minion.yaml"},
	{[]string{"socket_timeout"}, didDiffer, "each method has its own timeout, unless the caller sets one"},
	{[]string{"force_async"}, didDiffer, "func reads it from " + funcForced + "; copy the file to that host"},
	{[]string{"delegate"}, didMiss, "Func's programs do not delegate until you set delegate: true in overlord.yaml"},
	{[]string{"allow_unknown_minions"}, didMiss, "machines without a certificate here are not in the token; enrol " +
		"each with: dominion token create --name NAME"},
	{[]string{"module_list"}, didMiss, "the agent offers all modules, until a policy limits them"},
	{[]string{overrideKey}, didMiss, "operators may call every method, until a policy limits them"},
}

// overrideKey is the one key that matters when it is off.
const overrideKey = "certmaster_overrides_acls"

// findRule returns the first rule for a name.
func findRule(rules []oldRule, name string) (oldRule, bool) {
	for _, rule := range rules {
		if slices.ContainsFunc(rule.names, func(pattern string) bool { return funcd.Match(pattern, name) }) {
			return rule, true
		}
	}
	return oldRule{did: didMiss, note: "the import does not know it, and has not carried it over"}, false
}

// ignore says why some paths have no effect at this site, unless they are read after all.
func (o *oldFunc) ignore(why string, names ...string) {
	o.rules = append(o.rules, oldRule{names: names, did: didNothing, note: why})
}

// reportUnclaimedKeys gives one row to all keys of a file that have no effect, and one to each other key. It shows no
// value, which may be a password.
func (o *oldFunc) reportUnclaimedKeys() {
	for _, c := range o.configs {
		var idle []string
		for _, opt := range c.unclaimed {
			if rule := judgeKey(opt); rule.did == didNothing {
				idle = append(idle, opt.Key)
			} else {
				o.note(rule.did, "setting", c.name, "[%.80s] %.80s: %s", opt.Section, opt.Key, rule.note)
			}
		}
		if len(idle) > 0 {
			o.note(didNothing, "setting", c.name, "%s", strings.Join(nameset.Sort(idle), ", "))
		}
	}
}

func judgeKey(opt iniOption) oldRule {
	rules := keyRules
	if opt.Section != "main" && !strings.HasPrefix(opt.Section, "ca:") {
		rules = nil
	}
	rule, isKnown := findRule(rules, opt.Key)
	isUsual := isOff(opt.Value)
	if opt.Key == overrideKey {
		isUsual = !isUsual
	}
	if isKnown && isUsual {
		rule.did = didNothing
	}
	return rule
}

// reportUnclaimedFiles searches the directories of the parts, and all others that belonged to the old programs.
func (o *oldFunc) reportUnclaimedFiles(p oldPlaces, parts []oldPart) {
	o.rules = append(o.rules, fileRules...)
	homes := slices.Concat(oldHomes, p.findInPackage("overlord/modules"), p.findInPackage("minion/facts/modules"))
	for _, home := range homes {
		parts = append(parts, oldPart{usual: home})
	}
	for _, part := range parts {
		s, err := p.spot(part.given, part.usual)
		if err != nil {
			continue // take has reported it.
		}
		o.reportUnclaimedBelow(s)
		s.tree.Close()
	}
}

func (o *oldFunc) reportUnclaimedBelow(s rootedPath) {
	_ = fs.WalkDir(s.tree.FS(), s.name, func(name string, entry fs.DirEntry, err error) error { // It returns no error.
		var skip error
		if entry != nil && entry.IsDir() {
			skip = fs.SkipDir
		}
		file := path.Join(s.tree.Name(), name)
		if s.claimed[file] || errors.Is(err, fs.ErrNotExist) {
			return skip
		}

		rule, isKnown := findRule(o.rules, name)
		if !isKnown && err != nil {
			rule.note = plainError(err).Error()
		} else if !isKnown && entry.IsDir() {
			return nil
		}
		s.claimed.add(file)
		if rule.did != "" {
			o.note(rule.did, "file", name, "%s", rule.note)
		}
		return skip
	})
}
