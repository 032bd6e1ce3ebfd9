package provision

import (
	"context"
	"errors"
	"io/fs"
	"slices"
	"strings"
	"testing"
	"time"
)

func TestOnlyABootThatCannotWorkHasAProblem(t *testing.T) {
	const pair, image = "vnfs/v2/kernel vnfs/v2/initramfs", "vnfs/v2/rootfs.tar.gz"
	const shared, silent = "boot/kernel boot/initramfs", "the parent is silent"
	hold := func(s *Status) { s.Node.Boot = BootHold }
	for name, c := range map[string]struct {
		here, above, empty string
		hasFileServer      bool
		change             func(*Status)
		want               string
	}{
		"its own pair":          {here: pair},
		"the shared pair":       {here: image + " " + shared},
		"no capsule is set":     {here: shared, change: func(s *Status) { s.Node.VNFS = "" }},
		"only node scripts":     {here: shared + " nodescripts/init/vnfs/v2/10-nfs"},
		"another file server":   {here: shared, hasFileServer: true},
		"not cached at a site":  {above: image + " " + pair},
		"a site without parent": {above: silent},
		"it boots its disk":     {change: func(s *Status) { s.Node.Boot = BootLocal }},
		"enrolled by hand":      {change: func(s *Status) { hold(s); s.Nonce = Nonce{} }},
		"installed, on hold":    {change: func(s *Status) { hold(s); s.Node.Installed = time.Now() }},

		"on hold":            {here: pair, change: hold, want: "node set n1 boot=provision"},
		"stopped":            {here: pair, change: func(s *Status) { s.Node.Failures = MaxFailures }, want: "retry n1"},
		"a mistyped capsule": {here: shared, want: "does not exist"},
		"mistyped at a site": {above: shared, want: "does not exist"},
		"no kernel":          {here: image, want: "the kernel for"},
		"no kernel above":    {above: image, want: "the kernel for"},
		"no initramfs":       {here: "vnfs/v2/kernel", want: "the initramfs for"},
		"an empty kernel":    {here: shared, empty: "vnfs/v2/kernel", want: "the kernel for"},
		"invalid arguments":  {here: pair + " vnfs/v2/kernel_args", want: "printable ASCII"}, // It has a zero byte.
	} {
		b := newBench(t, func(cfg *Config) {
			cfg.HasFileServer = c.hasFileServer
			if c.above == "" {
				return
			}
			cfg.Above = func(_ context.Context, name string, _ int, _ bool) (*Remote, error) {
				switch {
				case c.above == silent:
					return nil, errors.New(silent)
				case slices.Contains(strings.Fields(c.above), name):
					return &Remote{FileInfo: FileInfo{Size: 1}}, nil
				}
				return nil, fs.ErrNotExist
			}
		})
		for file := range strings.FieldsSeq(c.here) {
			b.putFile(file, 1)
		}
		if c.empty != "" {
			b.putFile(c.empty, 0)
		}
		s := Status{Node: Node{Name: "n1", VNFS: "v2", Boot: BootProvision}, Nonce: Nonce{Used: b.now}}
		if c.change != nil {
			c.change(&s)
		}

		if got := b.FindBootProblem(t.Context(), s); !strings.Contains(got, c.want) || (got == "") != (c.want == "") {
			t.Errorf("%s: FindBootProblem = %q; want %q", name, got, c.want)
		}
	}
}
