package minion

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strings"

	"dominion/call"
	"dominion/internal/func/funcd"
	"dominion/internal/minion/agent"
	"dominion/internal/minion/funcface"
	"dominion/internal/minion/identity"
	"dominion/internal/modules/facts"
	"dominion/internal/modules/site"
	"dominion/internal/trust/pki"
	"dominion/module"
)

// About describes a machine's agent from its configuration and state directory.
type About struct {
	Name    string // of the machine
	Listen  string // the address for overlords and Func's clients; empty: it does not listen
	Key     string // file
	Root    string // file of the fleet's root certificate
	Certs   []AboutCert
	Modules []string // by Func's names, sorted; includes the site's modules
	ACL     []funcd.Entry
	Facts   []funcd.Fact
}

// AboutCert is a certificate of the machine, one for each overlord.
type AboutCert struct {
	File, Subject string
	Hash          string // CN-HASH, as access lists name a machine
}

// Describe returns the files and modules of an agent with this configuration. It only reads, so it works
// whether or not the agent runs. It asks the site's modules to describe themselves.
func Describe(ctx context.Context, c Config) (About, error) {
	listen := c.Listen
	if len(c.Overlords) == 0 && listen == "" {
		c.Listen = ":0" // Describe must work before any overlord is configured
	}
	s, err := c.check()
	if err != nil {
		return About{}, fmt.Errorf("configuration: %w", err)
	}
	a := About{
		Name: s.Name, Listen: listen, Key: filepath.Join(s.State, agent.FileKey.Name),
		Root: filepath.Join(s.State, identity.FileRoot.Name),
	}
	if a.Certs, err = certsIn(filepath.Join(s.State, identity.DirCerts.Name)); err != nil {
		return About{}, err
	}
	if s.funcACL != "" {
		a.ACL = funcd.OpenACL(s.funcACL, slog.New(slog.DiscardHandler)).Rules().Entries()
	}
	f, err := facts.Gather(ctx, s.version)
	if err != nil {
		return About{}, err
	}
	doc, err := json.Marshal(f)
	if err != nil {
		return About{}, err
	}
	a.Facts = funcface.ConvertFacts(doc)
	a.Modules, err = s.moduleNames(ctx)
	return a, err
}

// certsIn reads the machine's certificates. There are none before it has enrolled.
func certsIn(dir string) ([]AboutCert, error) {
	list, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	var out []AboutCert
	for _, f := range list {
		if !strings.HasSuffix(f.Name(), ".crt") {
			continue
		}
		c := AboutCert{File: filepath.Join(dir, f.Name())}
		b, err := readBounded(c.File, 1<<20)
		if err != nil {
			return nil, err
		}
		chain, err := pki.ParseCerts(b)
		if err == nil {
			c.Subject = chain[0].Subject.String()
			c.Hash, err = funcd.CertHash(chain[0])
		}
		if err != nil {
			return nil, fmt.Errorf("read %s: %w", c.File, err)
		}
		out = append(out, c)
	}
	return out, nil
}

// moduleNames builds the agent's table of methods and lists its modules.
func (s settings) moduleNames(ctx context.Context) ([]string, error) {
	var table *module.Table
	current := func() *module.Table { return table }
	opt := s.siteOptions(current)
	opt.Guest = true
	own := site.New(opt)
	all := (&daemon{site: own}).joinModules(nil, current)
	table, err := module.NewTable(all) // A site's module may call these while it loads.
	if err == nil {
		own.Load(ctx, false)
		table, err = module.NewTable(append(all, own.Modules()...))
	}
	if err != nil {
		return nil, fmt.Errorf("build the list of modules: %w", err)
	}
	m, ok := table.Lookup(funcd.OrderName("system.list_modules"))
	if !ok {
		return nil, call.Errorf(call.Internal, "the agent cannot list its modules")
	}
	answer, err := m.Run(ctx, &module.Env{Machine: s.Name, Version: s.version}, nil)
	if err != nil {
		return nil, err
	}
	var names struct{ Value []string }
	if err := json.Unmarshal(answer, &names); err != nil {
		return nil, fmt.Errorf("list modules: %w", err)
	}
	return names.Value, nil
}

// readBounded reads a file of at most limit bytes.
func readBounded(path string, limit int64) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	b, err := io.ReadAll(io.LimitReader(f, limit+1))
	if err != nil {
		return nil, err
	}
	if int64(len(b)) > limit {
		return nil, fmt.Errorf("%s is larger than %d bytes", path, limit)
	}
	return b, nil
}
