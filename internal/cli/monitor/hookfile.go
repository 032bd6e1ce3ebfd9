package monitor

import (
	"bytes"
	"cmp"
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"dominion/api/apipb"
	"dominion/internal/cli"
	"dominion/internal/machine/notify"
	"dominion/internal/overlord/monitoring/eventhooks"
	"dominion/internal/sys/fileop"
	"dominion/internal/sys/place"
	"dominion/internal/sys/process"
	"dominion/internal/sys/selinux"
	"dominion/internal/text/preview"
	"dominion/internal/text/shellword"
)

const hookMode = 0o700

func settingOfHook(name string) cli.Setting { return cli.Setting{Kind: "alert", Name: name} }

// saveFile writes the file of a destination and reports that with a verb, unless the file is already right or the
// command is a preview.
func (h *hooks) saveFile(p *hookPlace, file string, to notify.Hook, verb string) error {
	program, err := cli.OwnPath()
	if err != nil {
		return err
	}
	if host, _ := os.Hostname(); to.Kind() == notify.Mail { // Existing files have the sender, and are compared.
		to.From = cmp.Or(to.From, "dominion@"+cmp.Or(host, "localhost"))
	}
	name, script := filepath.Base(file), to.Script(shellword.Quote(program))

	changes := preview.Compare(listFileFields(file), to.ListFields())
	if !preview.Changes(changes) && !isFileRight(p, file, script) {
		preview.AddStale(changes, "its file differs in content, owner or mode")
	}
	if err := checkHookDir(filepath.Dir(file)); err != nil || h.isPreview {
		return h.a.ShowPreview(settingOfHook(name), changes, err)
	}
	if !preview.Changes(changes) {
		return h.sayUnchanged(to.Describe(name, file))
	}

	if err := writeScript(file, script); err != nil {
		return err
	}
	return h.say(to.Describe(name, file), verb, "; try it: sudo dominion alert test "+name)
}

// sayUnchanged reports a destination that was already as the command has asked.
func (h *hooks) sayUnchanged(d *apipb.Destination) error {
	h.a.NoteUnchanged(settingOfHook(d.GetName()))
	return h.say(d, "kept", "")
}

// listFileFields returns nil if a destination has no file.
func listFileFields(file string) []preview.Field {
	old, _, err := notify.ReadFile(file)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil
	case err != nil:
		return []preview.Field{{Name: "state", Value: "its settings cannot be read"}}
	}
	return old.ListFields()
}

// isFileRight reports whether a file has a script, and the overlord would use it.
func isFileRight(p *hookPlace, file string, script []byte) bool {
	info, err := os.Lstat(file)
	if err != nil || info.Mode() != hookMode || info.Size() != int64(len(script)) {
		return false
	}
	text, err := os.ReadFile(file)
	return err == nil && bytes.Equal(text, script) && p.runner.Check(eventhooks.PointEvent, filepath.Base(file)) == nil
}

// checkHookDir refuses a directory that others could write to. A missing one is made later.
func checkHookDir(dir string) error {
	if _, err := os.Stat(dir); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return process.SafeDir(dir)
}

func writeScript(file string, script []byte) error {
	dir := filepath.Dir(file)
	err := place.MkdirAll(dir, 0o755) // others read /etc/dominion
	if err = cmp.Or(err, process.SafeDir(dir)); err != nil {
		return err
	}
	return fileop.File{Name: file, Mode: hookMode, Label: selinux.LabelReplacement}.Write(script)
}
