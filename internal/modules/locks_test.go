package modules_test

import (
	"context"
	"encoding/json"
	"maps"
	"path/filepath"
	"strings"
	"testing"

	"dominion/call"
	"dominion/internal/modules/copy"
	"dominion/internal/modules/file"
	"dominion/internal/modules/group"
	"dominion/internal/modules/mount"
	"dominion/internal/modules/packages"
	"dominion/internal/modules/sysctl"
	"dominion/internal/modules/user"
	"dominion/internal/sys/turn"
	"dominion/module"
)

type args map[string]any

type change struct {
	thing string // thing is what the method waits for. It is empty if the test does not call the method.
	args  args
}

// listChanges has arguments that change nothing outside dir, even if a method fails to wait.
func listChanges(dir string) map[string]change {
	const absent = "dominion-absent"
	path, name, names := dir+"/f", args{"name": absent}, args{"names": []string{absent}}
	members := args{"name": absent, "users": []string{absent}}
	return map[string]change{
		"file.write":    {path, args{"path": path, "content": "x"}},
		"file.append":   {path, args{"path": path, "content": "x"}},
		"file.block":    {path, args{"path": path, "content": "x"}},
		"file.replace":  {path, args{"path": path, "pattern": "x", "content": "x"}},
		"file.download": {path, args{"path": path, "url": "http://"}},
		"file.remove":   {path, args{"path": dir, "recursive": true}},
		"file.mkdir":    {path, args{"path": path + "/a/b", "parents": true}},
		"file.chmod":    {path, args{"path": path, "mode": "0600"}},
		"file.chown":    {path, args{"path": path, "owner": "0"}},
		"file.link":     {path, args{"path": path, "target": "x"}},
		"copy.put":      {path, args{"path": dir, "manifest": "sha256:" + strings.Repeat("0", 64), "manifest_size": 1}},

		"mount.fstab_remove": {"/", args{"path": path}},
		"mount.fstab_add":    {}, // It shares its code with fstab_remove.
		"mount.mount":        {},
		"mount.umount":       {}, // It must be able to free a call that hangs in a dead file system.
		"sysctl.set":         {"/", args{"name": absent, "value": "1"}},
		"sysctl.forget":      {"/", name},

		"user.add":        {"accounts", args{"name": "no name"}},
		"user.modify":     {"accounts", name},
		"user.remove":     {"accounts", name},
		"user.lock":       {"accounts", name},
		"user.unlock":     {"accounts", name},
		"user.password":   {"accounts", args{"name": absent, "hash": "$6$12345678"}},
		"user.key_remove": {"/", args{"name": "root", "key": "SHA256:" + strings.Repeat("A", 43)}},
		"user.key_add":    {}, // It shares its code with key_remove.
		"group.add":       {"accounts", args{"name": "no name"}},
		"group.modify":    {"accounts", name},
		"group.remove":    {"accounts", name},
		"group.join":      {"accounts", members},
		"group.leave":     {"accounts", members},

		"package.install": {"packages", names},
		"package.upgrade": {"packages", names},
		"package.hold":    {"packages", names},
		"package.unhold":  {"packages", names},
		"package.remove":  {"packages", names},
	}
}

// waitsFor reports whether a method waits while another call has a thing. The method's context has ended already.
func waitsFor(t *testing.T, m module.Method, thing string, in args) bool {
	var table turn.Table
	if _, err := turn.Lock(table.Enter(t.Context(), &turn.Call{Job: turn.Job{Operator: "ann"}}), thing); err != nil {
		t.Fatal(err)
	}

	ctx, cancel := context.WithCancelCause(table.Enter(t.Context(), &turn.Call{OnWait: func(string) {}}))
	cancel(&call.Error{Code: call.Timeout})
	doc, _ := json.Marshal(in)
	_, err := m.Run(ctx, nil, doc)
	return call.CodeOf(err) == call.Timeout && strings.HasSuffix(call.DetailOf(err), " of ann")
}

func TestEveryChangeWaitsForItsThingAndNoDryRunDoes(t *testing.T) {
	dir, err := filepath.EvalSymlinks(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	changes := listChanges(dir)

	for _, mod := range []module.Module{
		file.Module, copy.Module, mount.Module, sysctl.Module, user.Module, group.Module, packages.Module,
	} {
		for _, m := range mod.Methods {
			name := mod.Name + "." + m.Name()
			c, isListed := changes[name]
			if !isListed && m.Effect() != module.Read {
				t.Errorf("%s is missing from listChanges", name)
			}
			if c.thing == "" {
				continue
			}

			if !waitsFor(t, m, c.thing, c.args) {
				t.Errorf("%s does not wait for %s", name, c.thing)
			}
			dry := maps.Clone(c.args)
			dry["dry_run"] = true
			if waitsFor(t, m, c.thing, dry) {
				t.Errorf("a dry run of %s waits", name)
			}
		}
	}
}
