package cli

import (
	"context"
	"strings"
	"time"

	"connectrpc.com/connect"
	"github.com/spf13/cobra"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/client"
)

// pendingDoc is the JSON form of a certificate request.
type pendingDoc struct {
	Name        string     `json:"name"`
	Role        string     `json:"role"`
	Fingerprint string     `json:"fingerprint"`
	Source      string     `json:"source"`
	First       *time.Time `json:"first,omitempty"`
	Last        *time.Time `json:"last,omitempty"`
	Conflict    string     `json:"conflict,omitempty"` // the name is in use by another key, or a hook refuses it
	Rejected    bool       `json:"rejected"`
}

type certDoc struct {
	Name        string     `json:"name"`
	Role        string     `json:"role"`
	Fingerprint string     `json:"fingerprint"`
	Serial      string     `json:"serial"`
	NotBefore   *time.Time `json:"not_before,omitempty"`
	NotAfter    *time.Time `json:"not_after,omitempty"`
	GrantedBy   string     `json:"granted_by,omitempty"`
	Revoked     *time.Time `json:"revoked,omitempty"`
	Reason      string     `json:"reason,omitempty"`
}

func certDocOf(c *apipb.Cert) certDoc {
	return certDoc{
		Name: c.GetName(), Role: c.GetRole(), Fingerprint: c.GetFingerprint(), Serial: c.GetSerial(), NotBefore: JSONTime(c.GetNotBeforeMs()),
		NotAfter: JSONTime(c.GetNotAfterMs()), GrantedBy: c.GetGrantedBy(), Revoked: JSONTime(c.GetRevokedMs()), Reason: c.GetReason(),
	}
}

func (a *App) certCmd() *cobra.Command {
	return ParentCommand("cert", "Sign, list and revoke certificates",
		`A machine that has no token asks for its certificate and waits. Compare the
fingerprint that cert pending shows with the one the machine prints, then sign.`,
		`  dominion cert pending
  dominion cert sign web1
  dominion cert revoke web1 --reason 'disk sold'`,
		a.certPendingCmd(), a.certSignCmd(), a.certRejectCmd(), a.certListCmd(), a.certRevokeCmd())
}

func (a *App) certPendingCmd() *cobra.Command {
	return &cobra.Command{
		Use: "pending [NAME]", Short: "List the requests that wait",
		Long:    "Pending lists the requests that wait for a signature, at most 7 days; NAME may be a glob.",
		Example: "  dominion cert pending\n  dominion cert pending 'web*' -o json",
		Args:    Args(0, 1, "at most one name"),
		RunE: a.WithConn(func(ctx context.Context, conn *client.Conn, words []string) error {
			req := &apipb.CertsRequest{PendingOnly: true}
			if len(words) == 1 {
				req.Name = words[0]
			}
			resp, err := conn.Admin.Certs(ctx, connect.NewRequest(req))
			if err != nil {
				return err
			}
			var docs []pendingDoc
			for _, p := range resp.Msg.GetPending() {
				docs = append(docs, pendingDoc{
					Name: p.GetName(), Role: p.GetRole(), Fingerprint: p.GetFingerprint(), Source: p.GetSource(), First: JSONTime(p.GetFirstMs()),
					Last: JSONTime(p.GetLastMs()), Conflict: p.GetConflict(), Rejected: p.GetRejected(),
				})
			}
			return List(a, "pending", docs, []string{"NAME", "ROLE", "FROM", "SINCE", "FINGERPRINT", "NOTE"}, pendingRow)
		}),
	}
}

func pendingRow(p pendingDoc) []string {
	note, since := p.Conflict, ""
	if p.Rejected {
		note = "rejected"
	}
	if p.First != nil {
		since = Stamp(p.First.UnixMilli())
	}
	return []string{p.Name, p.Role, p.Source, since, p.Fingerprint, note}
}

func (a *App) certSignCmd() *cobra.Command {
	var (
		fingerprint string
		replace     bool
	)
	cmd := &cobra.Command{
		Use: "sign NAME", Short: "Grant what a machine asked for",
		Long: `Sign grants the certificate that NAME asked for; NAME may be a glob. When
several keys ask for one name, --fingerprint tells which. A name that is in use
needs --replace, which revokes the certificate it has now.

Operators and overlords are signed one at a time, as operator/NAME or
overlord/NAME together with the fingerprint.`,
		Example: `  dominion cert sign web1
  dominion cert sign 'web*'
  dominion cert sign web1 --replace --fingerprint sha256:…
  dominion cert sign overlord/dc1 --fingerprint sha256:…`,
		Args: Args(1, 1, "a name or a glob"),
	}
	cmd.RunE = a.WithConn(func(ctx context.Context, conn *client.Conn, words []string) error {
		resp, err := conn.Admin.SignCert(ctx, connect.NewRequest(&apipb.SignCertRequest{Name: words[0], Fingerprint: fingerprint, Replace: replace}))
		if err != nil {
			return err
		}
		if held := resp.Msg.GetHeld(); len(held) > 0 {
			a.Note("dominion cert sign: left alone: %s (in use by another key, asked for by several, rejected before, or refused by a hook); sign each by name, see: dominion cert pending",
				strings.Join(held, ", "))
		}
		return a.names("signed", words[0], "request of", resp.Msg.GetSigned())
	})
	cmd.Flags().StringVar(&fingerprint, "fingerprint", "", "`FINGERPRINT` of the key that is meant, as cert pending shows it")
	cmd.Flags().BoolVar(&replace, "replace", false, "revoke the certificate that the name has now")
	return cmd
}

// names prints the machines that were signed or rejected. An empty list is an error.
func (a *App) names(done, asked, what string, names []string) error {
	if len(names) == 0 {
		return call.Errorf(call.NotFound, "there is no %s %q; see: dominion cert pending", what, asked)
	}
	if a.Output != OutText {
		return a.Document(map[string][]string{done: names})
	}
	for _, n := range names {
		if err := a.Text("%s %s\n", done, n); err != nil {
			return err
		}
	}
	return nil
}

func (a *App) certRejectCmd() *cobra.Command {
	var fingerprint string
	cmd := &cobra.Command{
		Use: "reject NAME", Short: "Refuse what a machine asked for",
		Long:    "Reject refuses the request of NAME, which may be a glob; the same key is told so when it asks again.",
		Example: "  dominion cert reject web9",
		Args:    Args(1, 1, "a name or a glob"),
	}
	cmd.RunE = a.WithConn(func(ctx context.Context, conn *client.Conn, words []string) error {
		resp, err := conn.Admin.RejectCert(ctx, connect.NewRequest(&apipb.RejectCertRequest{Name: words[0], Fingerprint: fingerprint}))
		if err != nil {
			return err
		}
		return a.names("rejected", words[0], "request of", resp.Msg.GetRejected())
	})
	cmd.Flags().StringVar(&fingerprint, "fingerprint", "", "`FINGERPRINT` of the key that is meant, as cert pending shows it")
	return cmd
}

func (a *App) certListCmd() *cobra.Command {
	return &cobra.Command{
		Use: "list [NAME]", Short: "List the certificates",
		Long:    "List shows all certificates that were granted, revoked ones included; NAME may be a glob.",
		Example: "  dominion cert list 'web*'\n  dominion cert list -o jsonl",
		Args:    Args(0, 1, "at most one name"),
		RunE: a.WithConn(func(ctx context.Context, conn *client.Conn, words []string) error {
			req := &apipb.CertsRequest{}
			if len(words) == 1 {
				req.Name = words[0]
			}
			resp, err := conn.Admin.Certs(ctx, connect.NewRequest(req))
			if err != nil {
				return err
			}
			var docs []certDoc
			for _, c := range resp.Msg.GetCerts() {
				docs = append(docs, certDocOf(c))
			}
			return a.listCerts("certificates", docs)
		}),
	}
}

func (a *App) listCerts(name string, docs []certDoc) error {
	return List(a, name, docs, []string{"NAME", "ROLE", "EXPIRES", "SERIAL", "GRANTED BY", "NOTE"}, func(c certDoc) []string {
		expires, note := "", ""
		if c.NotAfter != nil {
			expires = Stamp(c.NotAfter.UnixMilli())
		}
		if c.Revoked != nil {
			note = "revoked " + Stamp(c.Revoked.UnixMilli())
			if c.Reason != "" {
				note += ": " + c.Reason
			}
		}
		return []string{c.Name, c.Role, expires, c.Serial, c.GrantedBy, note}
	})
}
