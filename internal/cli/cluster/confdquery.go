package cluster

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"dominion/confd"
	"dominion/internal/cli"
	"dominion/internal/front/ui"
	"dominion/internal/text/input"
	"dominion/internal/text/phrase"
)

// queryFlags are the flags of every dominion confd query.
type queryFlags struct {
	peers    []string
	port     int
	key      string
	coverage int
	timeout  time.Duration
	link     string
	hasLink  func() bool
}

// onLink returns the value of --link, or nil for the cluster's default link.
func (f *queryFlags) onLink() *string {
	if f.hasLink == nil || !f.hasLink() {
		return nil
	}
	return &f.link
}

func (a *app) confdQueryCmd() *cobra.Command {
	f := &queryFlags{}
	cmd := cli.ParentCommand("query", "Ask the candidates for a fact about the cluster",
		`Query asks master candidates, and shows the answer on which a quorum agrees. If
one or two candidates are asked, all must agree. If three or four are asked, all
but one must agree. If more are asked, a majority must agree. When a candidate
does not answer, query asks it again, and also asks another in its place.

The exit status is 0 if a quorum agreed, and 3 if there were answers but no
quorum. It is 1 if no candidate answered, or if the answer is an error.`,
		`  # Ask for a node's role
  dominion confd query node-role web1.example.org --peers mc1,mc2,mc3 --key key
  # Show what each peer answered
  dominion confd query master --peers 192.0.2.1 --key hmac.key -o json`,
		a.queryWith(f, "node-role NAME", "Show a node's role, such as master or drained", "node-role web1.example.org",
			func(w []string) query { return query{confd.NodeRole(w[0]).Request, showRole} }),
		a.linked(f, a.queryWith(f, "pip-by-instance-ip IP…", "Show the primary address of an instance's node", "pip-by-instance-ip 203.0.113.10",
			f.pipByInstanceIP)),
		a.queryWith(f, "master", "Show the name of the master node", "master",
			func([]string) query { return query{confd.Master().Request, showText} }),
		a.queryWith(f, "master-fields", "Show the master's name and addresses", "master-fields",
			func([]string) query {
				return query{confd.MasterFields(confd.FieldName, confd.FieldIP, confd.FieldMasterPip).Request, showTexts}
			}),
		a.queryWith(f, "node-pips", "List the primary addresses of all nodes", "node-pips",
			func([]string) query { return query{confd.NodePips().Request, showTexts} }),
		a.queryWith(f, "candidate-pips", "List the primary addresses of the candidates", "candidate-pips",
			func([]string) query { return query{confd.CandidatePips().Request, showTexts} }),
		a.linked(f, a.queryWith(f, "instance-ips", "List the addresses of the instances on a link", "instance-ips",
			func([]string) query { return query{confd.InstanceIPs(f.onLink()).Request, showTexts} })),
		a.queryWith(f, "node-drbd NAME", "List the DRBD minors of a node", "node-drbd web1.example.org",
			func(w []string) query { return query{confd.NodeDRBD(w[0]).Request, a.showMinors} }),
		a.queryWith(f, "node-instances NAME", "List the instances of a node", "node-instances web1.example.org",
			func(w []string) query { return query{confd.NodeInstances(w[0]).Request, a.showInstances} }),
		a.queryWith(f, "instance-disks NAME", "List the disks of an instance", "instance-disks mail.example.org",
			func(w []string) query { return query{confd.InstanceDisks(w[0]).Request, a.showDisks} }),
		a.queryWith(f, "config PATH", "Show a part of the configuration as JSON", "config /cluster/cluster_name",
			func(w []string) query { return query{confd.Config(w[0]).Request, showJSON} }),
		a.queryWith(f, "collectors", "Show the state of the data collectors", "collectors",
			func([]string) query { return query{confd.Collectors().Request, showJSON} }),
		a.queryWith(f, "ping", "Check that the candidates answer", "ping",
			func([]string) query { return query{confd.Ping().Request, showJSON} }),
	)
	fl := cmd.PersistentFlags()
	fl.StringSliceVar(&f.peers, "peers", nil, "`ADDRESSES` of the candidates, separated by commas")
	fl.IntVar(&f.port, "port", 0, "UDP `PORT` of the candidates (default: the port of ganeti-confd in /etc/services, or 1814)")
	fl.StringVar(&f.key, "key", "", "`FILE` with the HMAC key")
	fl.IntVar(&f.coverage, "coverage", 0, "ask `N` candidates; -1: all (default: at most 6)")
	fl.DurationVarP(&f.timeout, "timeout", "t", confd.ExpireTimeout, "wait `DURATION` for a quorum, at most 10s")
	return cmd
}

// query is a request and the function that formats its answer.
type query struct {
	confd.Request
	show func(r *confd.Reply) (string, error)
}

// queryWith builds the command for one kind of query. It takes one argument for each word of use after the
// first. If the last word ends in …, that argument may be repeated.
func (a *app) queryWith(f *queryFlags, use, short, example string, make func(words []string) query) *cobra.Command {
	words := strings.Fields(use)[1:]
	least, most, what := len(words), len(words), "nothing"
	if least > 0 {
		what = strings.Join(words, " ")
		if strings.HasSuffix(what, "…") {
			most = -1
		}
	}
	return &cobra.Command{
		Use: use, Short: short, Example: "  # Ask three candidates\n  dominion confd query " + example + " --peers mc1,mc2,mc3 --key hmac.key",
		Args: cli.Args(least, most, what), ValidArgsFunction: cobra.NoFileCompletions,
		RunE: a.Action(func(ctx context.Context, _ *cobra.Command, words []string) error {
			return a.confdQuery(ctx, f, make(words))
		}),
	}
}

// linked adds --link to cmd.
func (a *app) linked(f *queryFlags, cmd *cobra.Command) *cobra.Command {
	cmd.Flags().StringVar(&f.link, "link", "", "`LINK` of the instances' interfaces (default: the cluster's)")
	flag := cmd.Flags().Lookup("link")
	before := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, words []string) error {
		f.hasLink = func() bool { return flag.Changed }
		return before(cmd, words)
	}
	return cmd
}

func (f *queryFlags) pipByInstanceIP(words []string) query {
	if len(words) == 1 {
		return query{confd.PipByInstanceIP(words[0], f.onLink()).Request, showText}
	}
	return query{confd.PipsByInstanceIPs(words, f.onLink()).Request, func(r *confd.Reply) (string, error) {
		ask := confd.PipsByInstanceIPs(words, f.onLink())
		pips, err := ask.Answer(r)
		if err != nil {
			return "", err
		}
		var t ui.Table
		for i, p := range pips {
			if i < len(words) {
				t = append(t, []string{words[i], cmp.Or(p.Pip, "unknown")})
			}
		}
		return t.String(), nil
	}}
}

// client validates the flags and builds a confd client.
func (f *queryFlags) client(ctx context.Context) (*confd.Client, error) {
	switch {
	case len(f.peers) == 0:
		return nil, cli.Usagef("--peers is required: specify the addresses of the master candidates")
	case f.key == "":
		return nil, cli.Usagef("--key FILE is required")
	case f.timeout <= 0 || f.timeout > confd.ExpireTimeout:
		return nil, cli.Usagef("--timeout %s: expected a positive duration of at most %s",
			f.timeout, confd.ExpireTimeout)
	case f.port < 0 || f.port > 65535:
		return nil, cli.Usagef("--port %d: expected a port from 1 to 65535", f.port)
	}
	key, err := readKey(f.key)
	if err != nil {
		return nil, err
	}
	peers, err := addresses(ctx, f.peers)
	if err != nil {
		return nil, err
	}
	c, err := confd.NewClient(confd.ClientConfig{Key: key, Peers: peers, Port: f.port, Coverage: f.coverage})
	if errors.Is(err, confd.ErrNoPeers) || errors.Is(err, confd.ErrPeerAddress) || errors.Is(err, confd.ErrMixedFamilies) {
		return nil, cli.Usagef("--peers: %v", err)
	}
	return c, err
}

// addresses resolves the peers that are given by name. Commas or blanks separate peers.
func addresses(ctx context.Context, peers []string) (out []string, err error) {
	localhost := netip.AddrFrom4([4]byte{127, 0, 0, 1})
	for _, p := range input.List(strings.Join(peers, ",")) {
		if a, err := netip.ParseAddr(strings.TrimSuffix(strings.TrimPrefix(p, "["), "]")); err == nil {
			out = append(out, a.String())
			continue
		}
		if host, port, err := net.SplitHostPort(p); err == nil && host != "" && port != "" && strings.Trim(port, "0123456789") == "" {
			return nil, cli.Usagef("--peers %s: all peers must use the same port; use --peers %s --port %s",
				p, host, port)
		}
		found, err := net.DefaultResolver.LookupNetIP(ctx, "ip", p)
		if dns, ok := errors.AsType[*net.DNSError](err); ok {
			err = errors.New(dns.Err)
		}
		if err != nil {
			return nil, cli.Usagef("--peers %s: not an IP address, and not a host name that resolves (%v)", p, err)
		}
		// A server that listens on localhost takes its IPv4 address, which the resolver lists second.
		loopback := slices.IndexFunc(found, func(a netip.Addr) bool { return a.Unmap() == localhost })
		out = append(out, found[max(loopback, 0)].Unmap().String())
	}
	return out, nil
}

// queryDoc is the JSON outcome of a query.
type queryDoc struct {
	Answer json.RawMessage `json:"answer"`
	Status string          `json:"status"` // ok, error, silent
	Serial int64           `json:"serial"`
	Quorum bool            `json:"quorum"`
	Agreed int             `json:"agreed"`
	Needed int             `json:"needed"`
	Asked  int             `json:"asked"`
	Peers  []peerDoc       `json:"peers"`
}

// peerDoc is one peer's reply.
type peerDoc struct {
	Peer   string          `json:"peer"`
	Status string          `json:"status"` // ok, error, silent
	Answer json.RawMessage `json:"answer,omitempty"`
	Serial int64           `json:"serial"`
}

func statusWord(r *confd.Reply) string {
	if r.Status == confd.StatusOK {
		return "ok"
	}
	return "error"
}

func queryDocOf(res *confd.Result, quorum bool) queryDoc {
	d := queryDoc{
		Answer: res.Reply.Answer, Status: statusWord(&res.Reply), Serial: res.Reply.Serial, Quorum: quorum,
		Agreed: res.Agreed, Needed: res.Needed, Asked: len(res.Peers), Peers: make([]peerDoc, len(res.Peers)),
	}
	if res.Agreed == 0 {
		d.Status = "silent"
	}
	for i, p := range res.Peers {
		d.Peers[i] = peerDoc{Peer: p.Peer.String(), Status: "silent"}
		if p.Replied {
			d.Peers[i].Status, d.Peers[i].Answer, d.Peers[i].Serial = statusWord(&p.Reply), p.Reply.Answer, p.Reply.Serial
		}
	}
	return d
}

func (a *app) confdQuery(ctx context.Context, f *queryFlags, q query) error {
	c, err := f.client(ctx)
	if err != nil {
		return err
	}
	defer c.Close()
	ctx, cancel := context.WithTimeoutCause(ctx, f.timeout, context.DeadlineExceeded)
	defer cancel()
	res, err := c.Query(ctx, q.Request)
	none, split := errors.AsType[*confd.NoQuorumError](err)
	switch {
	case errors.Is(err, confd.ErrCoverage):
		return cli.Usagef("--coverage %d: %v", f.coverage, err)
	case split && none.Result.Agreed == 0:
		if a.Output != cli.OutText {
			if err := a.Document(queryDocOf(&res, false)); err != nil {
				return err
			}
		}
		return errNoAnswer
	case err != nil && !split:
		return err
	}
	if err := a.showQuery(&res, q, !split); err != nil {
		return err
	}
	if split {
		return cli.ExitWith(cli.ExitIncomplete, none.Error())
	}
	return nil
}

// showQuery prints an answer. If the quorum's answer is an error, the command fails too.
func (a *app) showQuery(res *confd.Result, q query, quorum bool) error {
	shown, err := q.show(&res.Reply)
	if a.Output != cli.OutText {
		if derr := a.Document(queryDocOf(res, quorum)); derr != nil {
			return derr
		}
	} else if err == nil {
		err = a.Text("%s\nserial %d, %d of %s agreed, %d needed\n", strings.TrimRight(shown, "\n"), res.Reply.Serial,
			res.Agreed, phrase.Plural(len(res.Peers), "peer"), res.Needed)
	}
	if said, ok := errors.AsType[*confd.AnswerError](err); ok {
		if !quorum {
			return nil // the caller reports the missing quorum
		}
		return fmt.Errorf("%d of %s answered: %w", res.Agreed, phrase.Plural(len(res.Peers), "peer"), said)
	}
	return err
}

// shown decodes an answer and formats it with show.
func shown[A any](ask confd.Ask[A], r *confd.Reply, show func(A) string) (string, error) {
	v, err := ask.Answer(r)
	if err != nil {
		return "", err
	}
	return show(v), nil
}

func showRole(r *confd.Reply) (string, error) {
	return shown(confd.NodeRole(""), r, confd.Role.String)
}

func showText(r *confd.Reply) (string, error) {
	return shown(confd.Master(), r, func(s string) string { return s })
}

func showTexts(r *confd.Reply) (string, error) {
	return shown(confd.NodePips(), r, func(list []string) string { return strings.Join(list, "\n") })
}

func showJSON(r *confd.Reply) (string, error) {
	return shown(confd.Config(""), r, func(b json.RawMessage) string { return string(b) })
}

func (a *app) showMinors(r *confd.Reply) (string, error) {
	return shown(confd.NodeDRBD(""), r, func(list []confd.Minor) string {
		t := ui.Table{{"MINOR", "INSTANCE", "DISK", "ROLE", "PEER"}}
		for _, m := range list {
			t = append(t, []string{fmt.Sprint(m.Minor), m.Instance, m.Disk, m.Role, m.Peer})
		}
		return a.FormatTable(t)
	})
}

func (a *app) showInstances(r *confd.Reply) (string, error) {
	return shown(confd.NodeInstances(""), r, func(i confd.Instances) string {
		t := ui.Table{{"INSTANCE", "ROLE OF THE NODE", "STATE", "OS"}}
		for _, x := range i.Primary {
			t = append(t, []string{x.Name, "primary", x.AdminState, x.OS})
		}
		for _, x := range i.Secondary {
			t = append(t, []string{x.Name, "secondary", x.AdminState, x.OS})
		}
		return a.FormatTable(t)
	})
}

func (a *app) showDisks(r *confd.Reply) (string, error) {
	return shown(confd.InstanceDisks(""), r, func(list []confd.Disk) string {
		t := ui.Table{{"DISK", "UUID", "NAME", "KIND", "MIB", "MODE"}}
		for i, d := range list {
			t = append(t, []string{fmt.Sprint(i), d.UUID, d.Name, d.Kind, fmt.Sprint(d.Size), d.Mode})
		}
		return a.FormatTable(t)
	})
}
