package repotest

import (
	"go/ast"
	"regexp"
	"testing"
)

var (
	// opensConnection matches the names by which code gets a TCP or TLS connection of its own.
	opensConnection = regexp.MustCompile(`^(net\.Dial(er|Timeout|TCP)?|tls\.(Dial\w*|Client)|` +
		`http\.(Transport|Default(Client|Transport)|Get|Head|Post|PostForm))$`)
	// mayOpenConnections matches package dial, and the code that connects to something else than an overlord's port.
	mayOpenConnections = regexp.MustCompile(`^internal/(wire/dial|modules|sys/(bus|sockets)|machine/notify)/` +
		`|^internal/(trust/(openid|sshagent)|store|provision/bmc)/` +
		`|^(client/conn|internal/(sys/reload/reload|cli/host/reload))\.go$` + // They use sockets on this host.
		`|^internal/(overlord/shared/serving/probes\.go$|deploy/upgrade/restart\.go$)` + // So do these.
		`|^client/renew\.go$|^internal/provision/provisiond/link\.go$` + // Their transports dial by package dial.
		`|^client/(uploadlink|distance)\.go$` + // So do these.
		`|^internal/wire/stream/operator\.go$` + // Its TLS runs inside a connection.
		`|^internal/cli/demo/demoscenery\.go$` + // It plays a node that boots, on loopback.
		`|^internal/cli/func/check\.go$`) // It calls a minion as Func does.
)

// A connection that is made in another way fails behind a proxy or a balancer, where all others work.
func TestOnlyPackageDialConnectsToOverlords(t *testing.T) {
	for path, file := range parse(t, top, 0) {
		if testOnly.MatchString(path) || mayOpenConnections.MatchString(path) {
			continue
		}
		for n := range ast.Preorder(file) {
			if s, ok := n.(*ast.SelectorExpr); ok {
				if pkg, ok := s.X.(*ast.Ident); ok && opensConnection.MatchString(pkg.Name+"."+s.Sel.Name) {
					t.Errorf("%s uses %s.%s; reach an overlord by internal/wire/dial, or list it in mayOpenConnections",
						path, pkg.Name, s.Sel.Name)
				}
			}
		}
	}
}
