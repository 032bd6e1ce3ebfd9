package host

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"dominion/api/apipb"
	"dominion/client"
	"dominion/internal/cli"
	"dominion/internal/minion"
	"dominion/internal/modules/site"
	"dominion/internal/overlord/server/standbyhosts"
	"dominion/internal/overlord/shared/settings"
	"dominion/internal/overlord/shared/statedir"
	"dominion/internal/trust/policy"
	"dominion/module"
)

// checkOverlordPolicy checks the policy of an overlord's configuration. file is the name to show.
func (a *app) checkOverlordPolicy(ctx context.Context, file string, cfg settings.Config) error {
	warnings, err := standbyhosts.PolicyWarningsOf(cfg)
	if err != nil {
		return a.showPolicyWarnings(file, nil, err)
	}
	warnings = append(warnings, cfg.SSO.FindMistakes()...)
	state := cmp.Or(cfg.State, a.HostPath(settings.DefaultState))
	p, err := minion.LoadPolicy(cmp.Or(cfg.Policy, filepath.Join(state, statedir.Policy)))
	if p == nil && err == nil && cfg.Policy != "" {
		warnings = append(warnings, "the overlord would not start, because the policy file "+
			cfg.Policy+" does not exist")
	}
	if p == nil && err == nil && cfg.SSO.IsOn() {
		warnings = append(warnings, "sso: nobody can log in until there is a policy")
	}
	if p != nil {
		var unknown []string
		dir, offered := cmp.Or(cfg.ModulesDir, a.HostPath(site.DefaultDir)), offeredMethods(ctx, state)
		unknown, err = minion.UnknownMethods(p, dir, offered)
		modules := site.Names(dir)
		for _, s := range offered {
			name, _, _ := strings.Cut(s.Name, ".")
			modules = append(modules, name)
		}
		warnings = slices.Concat(warnings, unknown, p.SharedActions(modules))
		if cfg.Parent == "" {
			warnings = append(warnings, p.EmptyTeams(cfg.SSO.ListTeams())...)
		}
	}
	return a.showPolicyWarnings(file, warnings, err)
}

// offeredMethods returns the methods that the overlord of a state directory knows, if it runs.
func offeredMethods(ctx context.Context, state string) (schemas []module.Schema) {
	ctx, stop := context.WithTimeout(ctx, 5*time.Second)
	defer stop()
	conn, err := client.Dial(ctx, client.Endpoint{State: state})
	if err != nil {
		return nil
	}
	defer conn.Close()
	if resp, err := conn.Fleet.Modules(ctx, &apipb.ModulesRequest{}); err == nil {
		_ = json.Unmarshal(resp.GetModules(), &schemas) // At worst there is a warning too many.
	}
	return schemas
}

// showPolicyWarnings prints the findings about a policy. A mistake in its text is a usage error.
func (a *app) showPolicyWarnings(file string, warnings []string, err error) error {
	if errors.Is(err, policy.ErrPolicy) {
		return cli.Usagef("%s: %v", file, err)
	}
	if err != nil { // For example, this user may not read the policy.
		a.Note("%s: the policy was not checked: %v", file, err)
	}
	for _, w := range warnings {
		a.Note("%s: warning: %s", file, w)
	}
	return nil
}

// checkPolicyFile checks a policy as the overlord on this host would read it.
func (a *app) checkPolicyFile(ctx context.Context, file string) error {
	p, err := minion.LoadPolicy(file)
	if err = cmp.Or(err, p.Misread()); errors.Is(err, policy.ErrPolicy) {
		return cli.Usagef("%v", err)
	} else if p == nil {
		return cmp.Or(err, errors.New("file not found: "+file))
	}
	// Without the file, the defaults count.
	cfg, _, _ := cli.LoadConfig("", a.HostPath(settings.DefaultConfig), settings.LoadConfig)
	cfg.Root = a.Program.Root
	cfg.State, cfg.Policy = cmp.Or(a.DaemonState(), cfg.State), file
	return a.checkOverlordPolicy(ctx, file, cfg)
}
