package access

import (
	"context"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"dominion/api/apipb"
	"dominion/client"
	"dominion/internal/cli"
	"dominion/internal/front/admin"
	"dominion/internal/front/document"
	"dominion/internal/text/phrase"
	"dominion/internal/trust/pki"
	"dominion/internal/work/mistake"
)

func (a *app) certCmd() *cobra.Command {
	return cli.ParentCommand("cert", "Sign, list and revoke certificates",
		`A machine without a token requests a certificate and waits for you to sign it.
Compare the fingerprint in dominion cert pending with the one that the machine
prints. If they match, run dominion cert sign.`,
		`  # List the waiting machines
  dominion cert pending
  # Admit one
  dominion cert sign web1
  # Lock it out again
  dominion cert revoke web1 --reason 'disk sold'`,
		a.certPendingCmd(), a.certSignCmd(), a.certRejectCmd(), a.certListCmd(), a.certRevokeCmd())
}

func (a *app) certPendingCmd() (cmd *cobra.Command) {
	return &cobra.Command{
		Use: "pending [NAME]", Short: "List the waiting certificate requests",
		Long: `Pending lists the requests that wait for a signature. A request is kept for 7
days. NAME may be a glob.

If you have opened a terminal or tunnel to a machine before, this computer knows
the machine's key. The column NOTE then says whether a request for that
machine's name comes from the same key.`,
		Example: `  # List all requests
  dominion cert pending
  # List some as JSON
  dominion cert pending 'web*' -o json`,
		Args: cli.Args(0, 1, "at most one name"),
		RunE: a.WithConn(func(ctx context.Context, conn *client.Conn, words []string) error {
			req := &apipb.CertsRequest{PendingOnly: true}
			if len(words) == 1 {
				req.Name = words[0]
			}
			resp, err := conn.Admin.Certs(ctx, req)
			if err != nil {
				return err
			}
			known, err := admin.FindKnownKeys(ctx, conn, resp.GetPending()...)
			if err != nil {
				return err
			}
			var docs []document.CertRequest
			for _, p := range resp.GetPending() {
				docs = append(docs, document.CertRequest{
					Name: p.GetName(), Role: p.GetRole(), Fingerprint: p.GetFingerprint(), Source: p.GetSource(), First: document.TimeOfMs(p.GetFirstMs()),
					Last: document.TimeOfMs(p.GetLastMs()), Conflict: p.GetConflict(), Rejected: p.GetRejected(),
					KnownKey: known.KeyFor(p),
				})
			}
			defer a.noteRequestsAtSites(ctx, conn, cmd, words)
			return cli.List(a.App, "pending", docs, []string{"NAME", "ROLE", "FROM", "SINCE", "FINGERPRINT", "NOTE"}, pendingRow)
		}),
	}
}

// noteRequestsAtSites names the sites at which requests wait, each with this command.
func (a *app) noteRequestsAtSites(ctx context.Context, conn *client.Conn, cmd *cobra.Command, words []string) {
	mistake.Note(ctx, admin.DescribeRequestsAtSites(ctx, conn, a.SpellAgain(cmd, words, nil))...)
}

func pendingRow(p document.CertRequest) []string {
	note, since := p.Conflict, ""
	if p.Rejected {
		note = "rejected"
	}
	if compared := admin.CompareKeys(p.Name, p.Fingerprint, p.KnownKey); compared != "" {
		note = strings.TrimSuffix(compared+"; "+note, "; ")
	}
	if p.First != nil {
		since = phrase.Stamp(p.First.UnixMilli())
	}
	return []string{p.Name, p.Role, p.Source, since, p.Fingerprint, note}
}

func (a *app) certSignCmd() *cobra.Command {
	var (
		fingerprint string
		replace     bool
	)
	cmd := &cobra.Command{
		Use: "sign NAME", Short: "Sign a certificate request",
		Long: `Sign grants the certificate that NAME requested. NAME may be a glob. If several
keys have requested the same name, choose one with --fingerprint. If the name is
in use by another key, add --replace, which revokes the current certificate.

The requests of operators and overlords must be signed one at a time. Specify
operator/NAME or overlord/NAME, with --fingerprint.

Sign warns if this computer knows a different key for the name, from an earlier
terminal or tunnel. On a terminal it also asks for confirmation, unless you use
--fingerprint.`,
		Example: `  # Admit a machine
  dominion cert sign web1
  # Admit all that match
  dominion cert sign 'web*'
  # Admit a reinstalled machine
  dominion cert sign web1 --replace --fingerprint sha256:…
  # Admit a sub-overlord
  dominion cert sign overlord/dc1 --fingerprint sha256:…`,
		Args: cli.Args(1, 1, "a name or a glob"),
	}
	cmd.RunE = a.WithStrictConn(cmd, func(ctx context.Context, conn *client.Conn, words []string) error {
		var confirm func() error
		if a.InTerm {
			confirm = func() error { return a.AskYes(ctx, "Sign anyway?", "specify the key with --fingerprint") }
		}
		req := &apipb.SignCertRequest{Name: words[0], Fingerprint: fingerprint, Replace: replace}
		out, err := a.NewActor(conn).SignCert(ctx, req, a.SpellAgain(cmd, words, nil), confirm)
		return a.ShowOutcome(cmd, out, err)
	})
	cmd.Flags().StringVar(&fingerprint, "fingerprint", "",
		"sign only the request with this key `FINGERPRINT`, as cert pending shows it")
	cmd.Flags().BoolVar(&replace, "replace", false, "revoke the certificate that currently has this name")
	return cmd
}

func (a *app) certRejectCmd() *cobra.Command {
	var fingerprint string
	cmd := &cobra.Command{
		Use: "reject NAME", Short: "Reject a certificate request",
		Long: `Reject refuses the certificate request of NAME, which may be a glob. Later
requests from the same key are refused too.`,
		Example: `  # Reject a machine's request
  dominion cert reject web9`,
		Args: cli.Args(1, 1, "a name or a glob"),
	}
	cmd.RunE = a.WithStrictConn(cmd, func(ctx context.Context, conn *client.Conn, words []string) error {
		req := &apipb.RejectCertRequest{Name: words[0], Fingerprint: fingerprint}
		out, err := a.NewActor(conn).RejectCert(ctx, req, a.SpellAgain(cmd, words, nil))
		return a.ShowOutcome(cmd, out, err)
	})
	cmd.Flags().StringVar(&fingerprint, "fingerprint", "",
		"reject only the request with this key `FINGERPRINT`, as cert pending shows it")
	return cmd
}

func (a *app) certListCmd() (cmd *cobra.Command) {
	return &cobra.Command{
		Use: "list [NAME]", Aliases: []string{"show"},
		Short: "List the certificates",
		Long:  "List shows all granted certificates, including revoked ones. NAME may be a glob.",
		Example: `  # List the certificates of some machines
  dominion cert list 'web*'
  # List all as JSON lines
  dominion cert list -o jsonl`,
		Args: cli.Args(0, 1, "at most one name"),
		RunE: a.WithConn(func(ctx context.Context, conn *client.Conn, words []string) error {
			req := &apipb.CertsRequest{}
			if len(words) == 1 {
				req.Name = words[0]
			}
			resp, err := conn.Admin.Certs(ctx, req)
			if err != nil {
				return err
			}
			var docs []document.Cert
			for _, c := range resp.GetCerts() {
				docs = append(docs, document.CertOf(c))
			}
			if err := a.listCerts("certificates", docs); err != nil {
				return err
			}

			isNamedOverlord := func(c document.Cert) bool { return c.Name == req.Name && c.Role == string(pki.Overlord) }
			if slices.ContainsFunc(docs, isNamedOverlord) { // The top signs for the overlords of every level.
				return nil
			}

			// This overlord may have old certificates of a machine that is now at a site, so the whole name is listed.
			check := cli.SiteCheck{
				Command: cmd, Subject: "the certificate", Target: req.Name, Words: cli.ReplaceWord(words, 0),
			}
			return a.NoteOmittedSites(ctx, conn, check)
		}),
	}
}

func (a *app) listCerts(name string, docs []document.Cert) error {
	return cli.List(a.App, name, docs, []string{"NAME", "ROLE", "EXPIRES", "SERIAL", "GRANTED BY", "NOTE"}, func(c document.Cert) []string {
		expires, note := "", ""
		if c.NotAfter != nil {
			expires = phrase.Stamp(c.NotAfter.UnixMilli())
		}
		if c.Revoked != nil {
			note = "revoked " + phrase.Stamp(c.Revoked.UnixMilli())
			if c.Reason != "" {
				note += ": " + c.Reason
			}
		}
		return []string{c.Name, c.Role, expires, c.Serial, c.GrantedBy, note}
	})
}
