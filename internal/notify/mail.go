package notify

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"mime"
	"mime/quotedprintable"
	"net"
	"net/smtp"
	"os"
	"strings"
	"time"

	"dominion/internal/event"
)

// mail sends an event by SMTP. It uses TLS on port 465, and otherwise STARTTLS if a remote server offers
// it. Package smtp sends a password only over TLS or to this host.
func (h Hook) mail(ctx context.Context, e event.Event) error {
	host, port, err := net.SplitHostPort(h.SMTP)
	if err != nil {
		return err
	}
	plain, err := new(net.Dialer).DialContext(ctx, "tcp", h.SMTP)
	if err != nil {
		return err
	}
	defer plain.Close()
	defer context.AfterFunc(ctx, func() { plain.Close() })()
	conn, secure := plain, &tls.Config{ServerName: host}
	if port == "465" {
		conn = tls.Client(plain, secure)
	}
	c, err := smtp.NewClient(conn, host)
	if err != nil {
		return cmp.Or(context.Cause(ctx), err)
	}
	self, _ := os.Hostname() // falls back to localhost
	if err := c.Hello(cmp.Or(self, "localhost")); err != nil {
		return err
	}
	if offered, _ := c.Extension("STARTTLS"); offered && host != "localhost" && !net.ParseIP(host).IsLoopback() {
		err = c.StartTLS(secure)
	}
	if err == nil && h.User != "" {
		err = c.Auth(smtp.PlainAuth("", h.User, h.Password, host))
	}
	if err == nil {
		err = c.Mail(h.From)
	}
	for _, to := range h.To {
		if err == nil {
			err = c.Rcpt(to)
		}
	}
	if err != nil {
		return err
	}
	w, err := c.Data()
	if err != nil {
		return err
	}
	if err := errors.Join(h.write(w, e), w.Close()); err != nil {
		return err
	}
	_ = c.Quit() // the server has the mail
	return nil
}

func (h Hook) write(w io.Writer, e event.Event) error {
	fmt.Fprintf(w, "From: %s\nTo: %s\nSubject: %s\nDate: %s\nMessage-ID: <%s.%[1]s>\n", h.From, strings.Join(h.To, ", "),
		mime.QEncoding.Encode("utf-8", "[dominion] "+summary(e)), time.Now().Format(time.RFC1123Z), rand.Text())
	fmt.Fprint(w, "Auto-Submitted: auto-generated\nMIME-Version: 1.0\nContent-Type: text/plain; charset=utf-8\nContent-Transfer-Encoding: quoted-printable\n\n")
	body := quotedprintable.NewWriter(w)
	fmt.Fprintf(body, "%s\n\nMachines: %s\nSince: %s\n\nAll that is open: dominion events --open\n",
		strings.TrimSpace(e.Text+"\n"+e.Value), cmp.Or(e.Machines, e.Machine), e.Since.UTC().Format(time.RFC3339))
	return body.Close()
}
