package streams

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/spf13/cobra"

	"dominion/call"
	"dominion/client"
	"dominion/internal/cli"
	"dominion/internal/sys/await"
	"dominion/internal/sys/fileop"
	"dominion/internal/text/phrase"
	"dominion/internal/wire/asciicast"
	"dominion/internal/wire/stream"
)

// maxUnverified limits a recording whose size the job does not have, in bytes.
const maxUnverified = 4 << 30

type replayFlags struct {
	to         string
	speed      float64
	maxPause   time.Duration
	unverified bool
}

// JobReplayCmd returns dominion job replay.
func JobReplayCmd(a *cli.App) *cobra.Command {
	var f replayFlags
	cmd := &cobra.Command{
		Use: "replay ID", Short: "Play the recording of a terminal, or save it for asciinema",
		Long: `Replay plays the recorded terminal of a job of "dominion shell" or
"dominion run -t". It fetches the recording from the machine, and verifies it
against the digest in the job's result. The overlord cannot read the recording.
The policy must allow you the method terminal.replay. If the terminal has been
closed but the job has no digest, replay fails, unless you give --unverified.

On a terminal, the recording plays at its original pace. Otherwise all output is
printed at once. Only text, colours and cursor movements are shown; other
control sequences are filtered out. --to saves the unfiltered file. The
recording is stored only on the machine, so save such a copy if you may need it
while the machine is offline.`,
		Example: `  # Find the terminals of a machine
  dominion job list --machine web1 --method terminal.open
  # Play one at twice the speed
  dominion job replay 0c52a1 --speed 2
  # Save it for asciinema
  dominion job replay 0c52a1 --to web1.cast`,
		Args:              cli.Args(1, 1, "a job id"),
		ValidArgsFunction: a.CompleteJob,
	}
	cmd.RunE = a.Action(func(ctx context.Context, cmd *cobra.Command, words []string) error {
		switch {
		case !(f.speed >= 0.01): // NaN too
			return cli.Usagef("--speed %v: expected a factor of at least 0.01, such as 2 or 0.5", f.speed)
		case cmd.Flags().Changed("to") && f.to == "":
			return cli.Usagef("--to: expected a file, or - for standard output")
		}
		if f.to == "-" && a.OutTerm {
			return cli.Usagef("--to - would write unfiltered bytes to your terminal; redirect the output, or omit --to")
		}
		if err := textOnly(a, cmd); err != nil {
			return err
		}
		return replay(ctx, a, cmd, words[0], f)
	})
	fl := cmd.Flags()
	fl.StringVar(&f.to, "to", "", "write the recording to `FILE` in asciicast v2, or - for standard output")
	fl.Float64Var(&f.speed, "speed", 1, "play faster by this `FACTOR`")
	fl.DurationVar(&f.maxPause, "max-pause", 2*time.Second, "shorten longer pauses to this `DURATION`")
	fl.BoolVar(&f.unverified, "unverified", false,
		"accept the recording of a closed terminal even if there is no digest to verify it")
	return cmd
}

func replay(ctx context.Context, a *cli.App, cmd *cobra.Command, word string, f replayFlags) error {
	fetch := func(to *os.File) error { return fetchRecording(ctx, a, cmd, word, f.unverified, to) }
	if f.to != "" && f.to != "-" {
		if info, err := os.Stat(f.to); err == nil && !info.Mode().IsRegular() {
			return cli.Usagef("--to %s: expected a regular file, or - for standard output", f.to)
		}
		return fileop.File{Name: f.to, Mode: 0o600}.Stream(fetch)
	}
	spool, err := os.CreateTemp("", ".dominion-replay-*") // nothing is shown before the digest is checked
	if err != nil {
		return fmt.Errorf("write the recording: %w", err)
	}
	defer spool.Close()
	if err := os.Remove(spool.Name()); err != nil {
		return err
	}
	if err := fetch(spool); err != nil {
		return err
	}
	if _, err := spool.Seek(0, io.SeekStart); err != nil {
		return err
	}
	if f.to == "-" {
		_, err = io.Copy(a.Stdout, spool)
		return err
	}
	return play(ctx, a, spool, f)
}

// fetchRecording writes the recording of a job to w, and checks it against the job's result.
func fetchRecording(ctx context.Context, a *cli.App, cmd *cobra.Command, word string, unverified bool, w io.Writer) error {
	conn, err := a.Dial(ctx)
	if err != nil {
		return err
	}
	defer conn.Close()
	info, err := conn.FindJob(ctx, word)
	if err != nil {
		return err
	}
	machine, want, err := recordingOf(ctx, conn, info)
	if err != nil {
		return err
	}
	if want == nil && !info.Closed.IsZero() && !unverified {
		return fmt.Errorf("the recording on %s cannot be verified: %s; to accept it anyway, add --unverified",
			machine, whyNoDigest(info))
	}
	o := Order{Target: machine, Method: stream.MethodReplay}
	o.Options.SetDelegate(info.Delegate)
	s, err := openStream(ctx, a, cmd, conn, o, map[string]string{"job": info.ID.String()}, client.StreamOptions{})
	if call.CodeOf(err) == call.NoSession {
		return fmt.Errorf("the recording is on %s, which is offline; try again when it is back. To avoid this in "+
			"future, keep copies with --to FILE: %w", machine, err)
	}
	if err != nil {
		return err
	}
	defer s.Close()
	defer context.AfterFunc(ctx, func() { s.Close() })()
	digest, most := sha256.New(), int64(maxUnverified)
	if want != nil {
		most = want.Size
	}
	n, err := io.Copy(io.MultiWriter(w, digest), io.LimitReader(s, most+1))
	switch {
	case err != nil:
		return err
	case want != nil && hex.EncodeToString(digest.Sum(nil)) != want.SHA256:
		return fmt.Errorf("the recording on %s was changed: it does not match the SHA-256 in the job's result, %s",
			machine, want.SHA256)
	case n > most:
		return fmt.Errorf("the recording on %s is larger than the limit of %s", machine, phrase.BytesText(most))
	case want == nil:
		a.Note("%s: this recording is not verified: %s", cmd.CommandPath(), whyNoDigest(info))
	}
	return nil
}

// whyNoDigest tells why a job's result does not have the digest of its recording.
func whyNoDigest(info client.JobInfo) string {
	switch {
	case info.Closed.IsZero():
		return "the terminal is still open"
	case info.Dropped:
		return "its digest was removed with the job's output, by retention.outputs"
	}
	return "the machine never reported its digest, see: dominion job results " + info.ID.String()
}

// recordingOf returns a job's machine, and its recording as the result describes it. The recording is nil
// if the job has no result from the machine.
func recordingOf(ctx context.Context, conn *client.Conn, info client.JobInfo) (machine string, _ *stream.Recording, err error) {
	if info.Method != stream.MethodTerminal {
		return "", nil, fmt.Errorf("job %s is not a terminal session, but a call of %s; see its output with: "+
			"dominion job results %[1]s", info.ID, info.Method)
	}
	job, err := conn.Watch(ctx, info.ID, client.WatchOptions{Now: true})
	if err != nil {
		return "", nil, err
	}
	defer job.Close()
	groups, err := job.Groups()
	if err != nil {
		return "", nil, err
	}
	late, err := conn.LateResults(ctx, &info)
	if err != nil {
		return "", nil, err
	}
	if len(job.Names) != 1 {
		return "", nil, errors.New("the job did not open a terminal")
	}
	for _, g := range append(groups, late...) {
		var out struct{ Recording *stream.Recording }
		switch {
		case json.Unmarshal(g.Output, &out) != nil:
		case out.Recording != nil:
			return job.Names[0], out.Recording, nil
		case g.Code == call.OK:
			return "", nil, fmt.Errorf("job %s was not recorded; use --record, or terminal.record: always in minion.yaml", info.ID)
		}
	}
	return job.Names[0], nil, nil
}

// play shows a recording, at its own pace on a terminal.
func play(ctx context.Context, a *cli.App, r io.Reader, f replayFlags) error {
	var (
		filter asciicast.Filter
		last   time.Duration
	)
	if a.OutTerm {
		defer func() { _ = a.Write([]byte(filter.Reset())) }() // the last flush reports any error
	}
	due := time.Now()
	for out, err := range asciicast.Read(r) {
		if err != nil {
			return err
		}
		if a.OutTerm {
			due = due.Add(min(time.Duration(float64(min(max(out.At-last, 0), 24*time.Hour))/f.speed), f.maxPause))
			last = out.At
			err = cmp.Or(a.Flush(), await.Sleep(ctx, time.Until(due)))
		}
		if err := cmp.Or(err, ctx.Err(), a.Write(filter.Append(nil, out.Text))); err != nil {
			return err
		}
	}
	return nil
}
