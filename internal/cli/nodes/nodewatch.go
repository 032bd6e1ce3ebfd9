package nodes

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/client"
	"dominion/internal/cli"
	"dominion/internal/front/document"
	"dominion/internal/front/ui"
	"dominion/internal/provision"
	"dominion/internal/provision/wire"
	"dominion/internal/sys/await"
	"dominion/internal/text/phrase"
)

func (a *app) nodeWatchCmd() *cobra.Command {
	w := &bootWatch{app: a, screen: cli.Screen{App: a.App}}
	cmd := &cobra.Command{
		Use: "watch [TARGET]", Short: "Follow the boots of nodes: stage, bytes and speed",
		Long: `Watch shows each booting node until you press Ctrl-C. A terminal gets a live table;
a pipe and -o jsonl get one line for each change. These are the stages:

  firmware   iPXE has its script
  kernel     it downloads the kernel, and then the initramfs
  starting   the kernel starts and sets up the network
  script     the overlord assembles the node's script
  running    the node runs the script
  download   the script downloads a file

A boot ends as finished, installed, failed or stopped, and is then shown for ten
more minutes. The byte counts show what the overlord has sent, not what the node
has received.`,
		Example: `  # Follow the boots
  dominion node watch
  # Log the boots of a rack
  dominion node watch @rack4 -o jsonl >boots.log
  # Print the table and exit
  dominion node watch --once`,
		Args: cli.Args(0, 1, "at most one target"), ValidArgsFunction: a.completeNode,
		RunE: a.withOwnNodes(w.run),
	}
	cli.ExcludeFlag(cmd.Flags(), &w.req.Exclude, "nodes")
	cmd.Flags().BoolVar(&w.once, "once", false, "print the boots once and exit; -o json and -o csv imply it")
	cmd.Flags().DurationVar(&w.interval, "interval", time.Second, "`DURATION` between updates, at least 100ms")
	return cmd
}

// progressDoc is the JSON form of a boot's progress.
type progressDoc struct {
	Name      string     `json:"name"`
	Address   string     `json:"address"`
	Stage     string     `json:"stage"`
	Detail    string     `json:"detail,omitempty"`
	Began     *time.Time `json:"began"`
	ElapsedMS uint64     `json:"elapsed_ms"`
	File      string     `json:"file"` // the current or last download
	Bytes     uint64     `json:"file_bytes"`
	Size      uint64     `json:"file_size"`
	Speed     uint64     `json:"bytes_per_second"`
	Total     uint64     `json:"total_bytes"` // of all downloads
}

func progressHead() []string { return []string{"NAME", "STAGE", "TIME", "BYTES", "SPEED", "DETAIL"} }

func (d progressDoc) cells() []string {
	bytes, speed := "-", "-"
	if d.File != "" {
		bytes, speed = phrase.BytesText(int64(d.Size)), phrase.BytesText(int64(d.Speed))+"/s"
	}
	if d.Bytes < d.Size {
		bytes = fmt.Sprintf("%s of %s (%d%%)", phrase.BytesText(int64(d.Bytes)), bytes, d.Bytes*100/d.Size)
	}
	return []string{d.Name, d.Stage, (time.Duration(d.ElapsedMS/1000) * time.Second).String(), bytes, speed, cmp.Or(d.Detail, d.File)}
}

// rank sorts failures first and successes last, since a terminal may not have room for all nodes.
func (d progressDoc) rank() int {
	return map[string]int{provision.StageStopped: -1, wire.Failed: -1, wire.Finished: 1, wire.Installed: 1}[d.Stage]
}

// bootWatch is one run of node watch.
type bootWatch struct {
	*app
	req      apipb.BootsRequest
	once     bool
	interval time.Duration

	screen  cli.Screen
	printed map[string]string // by node: what its last line said
}

func (w *bootWatch) run(ctx context.Context, conn *client.Conn, words []string) error {
	if w.interval < 100*time.Millisecond {
		return cli.Usagef("--interval %s: must be at least 100ms", w.interval)
	}
	if len(words) == 1 {
		if err := w.aim(ctx, conn, words[0]); err != nil {
			return err
		}
	}
	docs, err := w.fetch(ctx, conn)
	if err != nil {
		return err
	}
	if w.once || w.Output == "json" {
		return cli.List(w.App, "boots", docs, progressHead(), progressDoc.cells)
	}
	for away := false; ; {
		if err := w.show(docs, err, away); err != nil {
			return err
		}
		away = err != nil
		if err := await.Sleep(ctx, w.interval); err != nil {
			return err
		}
		if docs, err = w.fetch(ctx, conn); err != nil && call.CodeOf(err) != call.Unavailable { // a restart does not end the command
			return err
		}
	}
}

// aim sets the target. Its nodes may be unknown yet, since a machine becomes a node when it boots.
func (w *bootWatch) aim(ctx context.Context, conn *client.Conn, expr string) error {
	found, err := conn.Nodes.Nodes(ctx, &apipb.NodesRequest{Target: expr, Exclude: w.req.Exclude})
	if err != nil {
		return cli.NoNode(err)
	}
	nodes, unknown := found.GetNodes(), found.GetUnknown()
	w.req.Target = expr
	if _, err := provision.ParseHWAddr(expr); err == nil && len(nodes) == 1 {
		w.req.Target = nodes[0].GetName()
	}
	switch {
	case unknown != "":
		w.Note("dominion node watch: node %s does not exist yet", unknown)
	case len(nodes) == 0:
		w.Note("dominion node watch: no node matches %q yet", expr)
	}
	return nil
}

func (w *bootWatch) fetch(ctx context.Context, conn *client.Conn) (docs []progressDoc, err error) {
	resp, err := conn.NodeControl.Boots(ctx, &w.req)
	if err != nil {
		return nil, err
	}
	for _, b := range resp.GetBoots() {
		docs = append(docs, progressDoc{
			Name: b.GetName(), Address: b.GetAddress(), Stage: b.GetStage(), Detail: b.GetDetail(), Began: document.TimeOfMs(b.GetBeganMs()), ElapsedMS: b.GetElapsedMs(),
			File: b.GetFile(), Bytes: b.GetFileBytes(), Size: b.GetFileSize(), Speed: b.GetBytesPerSecond(), Total: b.GetTotalBytes(),
		})
	}
	return docs, nil
}

// show presents one update, or its error. told says that the user knows of the outage.
func (w *bootWatch) show(docs []progressDoc, failure error, told bool) error {
	live := w.OutTerm && w.Output == cli.OutText
	switch {
	case failure != nil && live:
		return w.screen.Draw([]string{"waiting for the overlord: " + call.DetailOf(failure)})
	case failure != nil && !told:
		w.Note("dominion node watch: waiting for the overlord: %s", call.DetailOf(failure))
	case failure != nil:
	case live:
		return w.screen.Draw(progressTable(docs))
	default:
		return w.printChanges(docs)
	}
	return nil
}

// progressTable returns the lines for a terminal: the number of nodes in each stage, and the table.
func progressTable(docs []progressDoc) []string {
	if len(docs) == 0 {
		return []string{"no node is booting; press Ctrl-C to stop watching"}
	}
	slices.SortStableFunc(docs, func(a, b progressDoc) int { return a.rank() - b.rank() })
	table, inStage := ui.Table{progressHead()}, make(map[string]int)
	for _, d := range docs {
		table = append(table, d.cells())
		inStage[d.Stage]++
	}
	var counts []string
	for _, stage := range slices.Sorted(maps.Keys(inStage)) {
		counts = append(counts, fmt.Sprintf("%d %s", inStage[stage], stage))
	}
	return strings.Split(phrase.Plural(len(docs), "node")+": "+strings.Join(counts, ", ")+"\n"+strings.TrimSuffix(table.String(), "\n"), "\n")
}

// printChanges prints one line for each node that has moved on.
func (w *bootWatch) printChanges(docs []progressDoc) (err error) {
	now := make(map[string]string, len(docs))
	for _, d := range docs {
		if now[d.Name] = fmt.Sprint(d.Began, d.Stage, d.Detail, d.File, d.Total); now[d.Name] == w.printed[d.Name] {
			continue
		}
		if w.Output == cli.OutText {
			err = w.Text("%s  %s\n", phrase.Stamp(time.Now().UnixMilli()), strings.TrimSpace(strings.Join(d.cells(), "  ")))
		} else {
			err = w.Document(d)
		}
		if err != nil {
			return err
		}
	}
	w.printed = now
	return w.Flush()
}
