package funccmd

import (
	"cmp"
	"context"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/client"
	"dominion/internal/cli"
	"dominion/internal/front/ui"
	"dominion/internal/text/phrase"
	"dominion/internal/trust/pki"
)

func (l *funcLine) dumpCmd() *cobra.Command {
	return &cobra.Command{
		Use: "dump_config", Short: "Print the client's configuration",
		Long: `Dump_config prints the overlord's address, the key and certificate that sign
orders, the modules, and the map.`,
		Example: "  # Show where orders go\n  func '*' dump_config",
		Args:    cli.Args(0, 0, "nothing"),
		RunE: l.do(func(ctx context.Context, conn *client.Conn, _ []string) error {
			s, err := conn.Fleet.Status(ctx, &apipb.StatusRequest{})
			if err != nil {
				return err
			}
			t := ui.Table{
				{"overlord:", s.GetName()},
				{"address:", conn.Where()},
				{"version:", s.GetVersion()},
				{"minions:", strconv.FormatUint(s.GetMinions(), 10)},
				{"delegate:", strconv.FormatBool(s.GetDelegate())},
				{"pin:", s.GetPin()},
			}
			own, err := l.credentials(conn)
			if err != nil {
				return err
			}
			timeout := "each method's own default"
			if l.seconds > 0 {
				timeout = strconv.FormatFloat(l.seconds, 'g', -1, 64)
			}
			t = append(append(t, own...), []string{"timeout:", timeout}, []string{"forks:", "all machines at the same time"})
			schemas, err := conn.Schemas(ctx)
			if err != nil {
				return err
			}
			var modules []string
			for _, m := range schemas {
				modules = append(modules, m.Name[:strings.IndexByte(m.Name, '.')])
			}
			t = append(t, []string{"modules:", strings.Join(slices.Compact(modules), " ")})
			m, err := conn.Map(ctx)
			switch {
			case call.CodeOf(err) == call.NotFound:
				t = append(t, []string{"map:", "none; create one with: func-build-map"})
			case err != nil:
				return err
			default:
				t = append(t, []string{"map:", phrase.Plural(len(m.Index().Names()), "machine") + "; see: dominion map show"})
			}
			return l.a.Write([]byte(t.String()))
		}),
	}
}

// credentials returns the rows about the key and certificates with which orders are signed.
func (l *funcLine) credentials(conn *client.Conn) (ui.Table, error) {
	e := l.a.Endpoint()
	dir, key, cert, root := e.State, "operator.key", "operator.crt", filepath.Join("ca", "root.crt")
	dir = cmp.Or(dir, client.DefaultState)
	if !conn.Local() {
		contexts, err := client.ContextsDir()
		if err != nil {
			return nil, err
		}
		oc, err := client.FindContext(contexts, e.Context, e.Overlord)
		if err != nil {
			return nil, err
		}
		dir, key, cert, root = filepath.Join(contexts, oc.Name), "key.pem", "cert.pem", "root.crt"
	}
	t := ui.Table{{"key file:", filepath.Join(dir, key)}, {"cert file:", filepath.Join(dir, cert)}, {"ca file:", filepath.Join(dir, root)}}
	b, err := os.ReadFile(filepath.Join(dir, cert))
	if err != nil {
		return append(t, []string{"cert dn:", "none: " + err.Error()}), nil
	}
	certs, err := pki.ParseCerts(b)
	if err != nil {
		return nil, err
	}
	id, err := pki.IdentityOf(certs[0])
	if err != nil {
		return nil, err
	}
	return append(t, []string{"cert dn:", certs[0].Subject.String()}, []string{"cert identity:", id.String()}, []string{"cert expires:", phrase.Stamp(certs[0].NotAfter.UnixMilli())}), nil
}
