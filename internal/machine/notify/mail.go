package notify

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"net/textproto"
	"os"
	"path"
	"strings"
	"time"

	"github.com/wneessen/go-mail"
	"github.com/wneessen/go-mail/smtp"

	"dominion/internal/sys/sockets"
	"dominion/internal/text/lazyregexp"
)

// maxReplies is the number of bytes that a mail server may send in one session.
const maxReplies = 1 << 20

type boundedConn struct {
	net.Conn
	reader io.Reader
}

func (c boundedConn) Read(p []byte) (int, error) { return c.reader.Read(p) }

// demandsTLS matches the failures of a server that may want STARTTLS first: the replies of RFC 3207 and RFC 4954,
// other replies that say so, and a login that is not offered.
var demandsTLS = lazyregexp.New(`(?i)\b53[08]\b|TLS|encrypt|offers no`)

// sendMail sends one mail to one recipient. By default, a server on this host gets TLS only if it demands that.
func (h Hook) sendMail(ctx context.Context, site Site, recipient string, alerts []Alert) error {
	err := h.deliverMail(ctx, site, recipient, alerts, false)
	f, isFailure := errors.AsType[*Failure](err)
	if isFailure && ctx.Err() == nil && h.isPlainByDefault() && demandsTLS().MatchString(f.Text) {
		return h.deliverMail(ctx, site, recipient, alerts, true)
	}
	return err
}

// isPlainByDefault reports whether the server is on this host, and no setting asks for TLS or forbids it.
func (h Hook) isPlainByDefault() bool {
	host, port, _ := net.SplitHostPort(h.SMTP) // openSession reports a wrong address.
	isLocal := host == "localhost" || net.ParseIP(host).IsLoopback()
	return isLocal && port != "465" && h.TLS == "" && h.CA == ""
}

// deliverMail makes one attempt. The header names all recipients, so that each knows who else was told.
func (h Hook) deliverMail(ctx context.Context, site Site, recipient string, alerts []Alert, useLocalTLS bool) error {
	self, _ := os.Hostname() // The fallback follows.
	from := cmp.Or(h.From, "dominion@"+cmp.Or(self, "localhost"))
	msg := mail.NewMsg(mail.WithNoDefaultUserAgent())
	if err := errors.Join(msg.From(from), msg.To(h.To...)); err != nil {
		return err
	}
	msg.Subject("[dominion] " + subjectOf(alerts))
	msg.SetGenHeader("Auto-Submitted", "auto-generated")
	msg.SetBodyString(mail.TypeTextPlain, mailText(alerts))

	conn, err := sockets.From(ctx).Dial(ctx, site.dialer(), "tcp", h.SMTP)
	if err != nil {
		return err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	c, err := h.openSession(ctx, boundedConn{conn, io.LimitReader(conn, maxReplies)}, self, useLocalTLS)
	if err != nil {
		return h.explainGreeting(ctx, err)
	}
	if err := c.Mail("<" + from + ">"); err != nil {
		return h.explainReply(err, "the sender "+from+" (see --from and --user)", false)
	}
	if err := c.Rcpt("<" + recipient + ">"); err != nil {
		return h.explainReply(err, "the recipient", false)
	}
	w, err := c.Data()
	if err != nil {
		return h.explainReply(err, "the mail", false)
	}
	if _, err := msg.WriteTo(w); err != nil {
		return err
	}
	if err := w.Close(); err != nil {
		return h.explainReply(err, "the mail", true)
	}
	_ = c.Quit() // The server has the mail.
	return nil
}

// openSession greets the server, begins TLS and logs in. The library sends a plain password only over TLS or to this
// host.
func (h Hook) openSession(ctx context.Context, conn net.Conn, self string, useLocalTLS bool) (*smtp.Client, error) {
	host, port, err := net.SplitHostPort(h.SMTP)
	if err != nil {
		return nil, err
	}
	policy, config := mail.TLSOpportunistic, h.tlsConfig(host)
	switch {
	case useLocalTLS: // Its certificate seldom names localhost, and this server would have got the mail without TLS.
		config.InsecureSkipVerify = true
	case h.TLS == ImplicitTLS || h.TLS == "" && port == "465":
		conn, policy = tls.Client(conn, config), mail.NoTLS
	case h.TLS == StartTLS:
		policy = mail.TLSMandatory
	case h.TLS == None || h.isPlainByDefault():
		policy = mail.NoTLS
	}
	options := []mail.Option{
		mail.WithDialContextFunc(func(context.Context, string, string) (net.Conn, error) { return conn, nil }),
		mail.WithTLSPolicy(policy), mail.WithTLSConfig(config),
		mail.WithHELO(cmp.Or(h.EHLO, ehloName(self, conn.LocalAddr()))),
		mail.WithTimeout(24 * time.Hour), // The context ends the connection.
	}
	if h.User != "" {
		options = append(options, mail.WithUsername(h.User), mail.WithPassword(h.Password),
			mail.WithOpportunisticSMTPAuth(mail.SMTPAuthPlain, mail.SMTPAuthLogin, mail.SMTPAuthSCRAMSHA256,
				mail.SMTPAuthSCRAMSHA1, mail.SMTPAuthCramMD5))
	}
	client, err := mail.NewClient(host, options...)
	if err != nil {
		return nil, err
	}
	return client.DialToSMTPClientWithContext(ctx)
}

// ehloName returns the host's name if it is a full one, and else its address (RFC 5321, section 4.1.4).
func ehloName(self string, local net.Addr) string {
	at, err := netip.ParseAddrPort(local.String())
	switch ip := at.Addr().Unmap().WithZone(""); {
	case err != nil || strings.Contains(self, "."):
		return cmp.Or(self, "localhost")
	case ip.Is6():
		return "[IPv6:" + ip.String() + "]"
	default:
		return "[" + ip.String() + "]"
	}
}

// explainGreeting names the setting that may help when no session comes about.
func (h Hook) explainGreeting(ctx context.Context, err error) error {
	f := h.explain(cmp.Or(context.Cause(ctx), err))
	if reply, ok := errors.AsType[*textproto.Error](err); ok {
		f.Lasting = reply.Code >= 500
	}
	switch {
	case ctx.Err() != nil && h.TLS == "":
		f.Text += "; for a slow server, increase --timeout; for a server that expects TLS from the start, use --tls " +
			"implicit"
	case errors.Is(err, smtp.ErrUnencrypted):
		f.Lasting, f.Text = true, "the password is not sent without TLS; see --smtp and --tls"
	case errors.Is(err, mail.ErrNoSupportedAuthDiscovered):
		f.Lasting, f.Text = true, "the server offers none of the authentication methods PLAIN, LOGIN, SCRAM, "+
			"CRAM-MD5 and NTLM"
	case strings.Contains(f.Text, "does not support SMTP AUTH"):
		f.Lasting, f.Text = true, "the server offers no authentication; many servers offer it only with TLS, so try "+
			"--tls starttls or port 587"
	case strings.Contains(f.Text, "HELO"):
		f.Text += "; use --ehlo to set the host name"
	}
	return f
}

func (h Hook) explainReply(err error, what string, content bool) error {
	reply, ok := errors.AsType[*textproto.Error](err)
	if !ok {
		return err
	}
	text := fmt.Sprintf("%s is refused: %d %s", what, reply.Code, h.quote(reply.Msg))
	return &Failure{Text: text, Lasting: reply.Code >= 500, Content: content && reply.Code >= 500}
}

func mailText(alerts []Alert) string {
	var b strings.Builder
	for _, a := range merge(alerts) {
		machines := path.Join(a.Way, cmp.Or(a.Machines, a.Machine))
		fmt.Fprintf(&b, "%s: %s: %s\n%s\n", a.Level, machines, a.Name, strings.TrimSpace(a.Text+"\n"+a.Value))
		if len(alerts) == 1 {
			fmt.Fprintf(&b, "\nMachines: %s\n", machines)
		}
		fmt.Fprintf(&b, "Since: %s\n\n", a.Since.UTC().Format(time.RFC3339))
	}
	return b.String() + "To list all open problems: dominion events --open\n"
}
