package cluster

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"dominion/api/apipb"
	"dominion/client"
	"dominion/internal/cli"
	"dominion/internal/front/document"
	"dominion/internal/front/ui"
	"dominion/internal/text/phrase"
)

type clusterDoc struct {
	Exists     bool                  `json:"exists"` // if false, all other fields except Problem are empty
	Name       string                `json:"name,omitempty"`
	UUID       string                `json:"uuid,omitempty"`
	Serial     uint64                `json:"serial"`
	Made       *time.Time            `json:"made,omitempty"`
	Master     string                `json:"master,omitempty"`
	Address    string                `json:"master_address,omitempty"` // the cluster's own address
	Key        bool                  `json:"key"`                      // a key exists
	Instances  uint64                `json:"instances"`
	Disks      uint64                `json:"disks"`
	Candidates []clusterCandidateDoc `json:"candidates"`
	Nodes      []clusterNodeDoc      `json:"nodes"`
	Problem    string                `json:"problem,omitempty"` // why the stored data cannot be used
}

type clusterCandidateDoc struct {
	Name   string     `json:"name"`
	State  string     `json:"state"`            // current, behind, away, refuses
	Serial uint64     `json:"serial,omitempty"` // of the data it holds
	Made   *time.Time `json:"made,omitempty"`   // of the data it holds
	Age    *int64     `json:"age_seconds,omitempty"`
	Heard  *time.Time `json:"heard,omitempty"`
	Listen string     `json:"listen,omitempty"` // the address at which it answers
	Reason string     `json:"reason,omitempty"`
}

type clusterNodeDoc struct {
	Name      string `json:"name"`
	Role      string `json:"role"` // master, candidate, regular, drained, offline
	Primary   string `json:"primary"`
	Secondary string `json:"secondary"`
	Enrolled  bool   `json:"enrolled"`
	Connected bool   `json:"connected"`
	Learnt    bool   `json:"address_learnt"` // the address is taken from its sessions
	Candidate bool   `json:"candidate"`
}

func clusterDocOf(m *apipb.ClusterShowResponse) clusterDoc {
	d := clusterDoc{
		Exists: m.GetExists(), Name: m.GetName(), UUID: m.GetUuid(), Serial: m.GetSerial(), Made: document.TimeOfMs(m.GetMadeMs()), Master: m.GetMaster(),
		Address: m.GetMasterAddress(), Key: m.GetKey(), Instances: m.GetInstances(), Disks: m.GetDisks(), Problem: m.GetProblem(),
		Candidates: []clusterCandidateDoc{}, Nodes: []clusterNodeDoc{},
	}
	for _, c := range m.GetCandidates() {
		doc := clusterCandidateDoc{
			Name: c.GetName(), State: c.GetState(), Serial: c.GetSerial(), Made: document.TimeOfMs(c.GetMadeMs()), Heard: document.TimeOfMs(c.GetHeardMs()),
			Listen: c.GetListen(), Reason: c.GetReason(),
		}
		if c.GetMadeMs() > 0 {
			doc.Age = new(max(0, (m.GetTimeMs()-c.GetMadeMs())/1000))
		}
		d.Candidates = append(d.Candidates, doc)
	}
	for _, n := range m.GetNodes() {
		d.Nodes = append(d.Nodes, clusterNodeDoc{
			Name: n.GetName(), Role: n.GetRole(), Primary: n.GetPrimary(), Secondary: n.GetSecondary(), Enrolled: n.GetEnrolled(),
			Connected: n.GetConnected(), Learnt: n.GetLearnt(), Candidate: n.GetCandidate(),
		})
	}
	return d
}

func (a *app) clusterShowCmd() *cobra.Command {
	return &cobra.Command{
		Use: "show", Short: "Show the cluster, its candidates and its nodes",
		Long: `Show prints the master, the current serial, the candidates and the nodes. Each
candidate has one of these states:

  current  it has the current version of the data
  behind   it has an older version
  away     it is not connected to the overlord, but may still answer queries
  refuses  it refuses the data

A node that is shown as not enrolled comes from an imported file.

The exit status is 3 if a candidate refuses the data, or if the stored data
cannot be used.`,
		Example: `  # Show the cluster
  dominion cluster show
  # Print it as JSON
  dominion cluster show -o json`,
		Args: cli.Args(0, 0, "nothing"),
		RunE: a.WithConn(func(ctx context.Context, conn *client.Conn, _ []string) error {
			resp, err := conn.Cluster.Show(ctx, &apipb.ClusterShowRequest{})
			if err != nil {
				return err
			}
			d := clusterDocOf(resp)
			if a.Output != cli.OutText {
				err = a.Document(d)
			} else {
				err = a.showCluster(d)
			}
			if err != nil {
				return err
			}
			if d.Problem != "" {
				return cli.ExitWith(cli.ExitIncomplete, d.Problem)
			}
			for _, c := range d.Candidates {
				if c.State == "refuses" {
					return cli.QuietExit(cli.ExitIncomplete)
				}
			}
			return nil
		}),
	}
}

// showCluster prints the cluster as text.
func (a *app) showCluster(d clusterDoc) error {
	if !d.Exists {
		if d.Problem != "" {
			return nil // the caller returns the problem as an error
		}
		return a.Text("no cluster yet; create one with: dominion cluster set-master NODE, or dominion cluster " +
			"import FILE\n")
	}
	master := d.Master
	if master == "" {
		master = a.AddressHints("none; set it with: dominion cluster set-master NODE")
	} else if d.Address != "" {
		master += ", address " + d.Address
	}
	t := ui.Table{
		{"cluster", d.Name + ", " + d.UUID},
		{"serial", strconv.FormatUint(d.Serial, 10) + ", made " + phrase.Stamp(d.Made.UnixMilli())},
		{"master", master},
		{"instances", fmt.Sprintf("%d, with %s", d.Instances, phrase.Plural(int(d.Disks), "disk"))},
	}
	out := a.FormatPairs(t)
	if len(d.Candidates) > 0 {
		t = ui.Table{{"CANDIDATE", "STATE", "SERIAL", "AGE", "ANSWERS AT", "NOTE"}}
		for _, c := range d.Candidates {
			serial, age := "", ""
			if c.Serial > 0 {
				serial = strconv.FormatUint(c.Serial, 10)
			}
			if c.Age != nil {
				age = ageText(time.Duration(*c.Age) * time.Second)
			}
			t = append(t, []string{c.Name, c.State, serial, age, c.Listen, c.Reason})
		}
		out += "\n" + a.FormatTable(t)
	}
	t = ui.Table{{"NODE", "ROLE", "PRIMARY", "SECONDARY", "NOTE"}}
	for _, n := range d.Nodes {
		note := ""
		switch {
		case !n.Enrolled:
			note = "not enrolled"
		case !n.Connected:
			note = "not connected"
		}
		t = append(t, []string{n.Name, n.Role, n.Primary, n.Secondary, note})
	}
	return a.Write([]byte(out + "\n" + a.FormatTable(t)))
}

// ageText formats an age in its largest unit.
func ageText(d time.Duration) string {
	switch {
	case d < time.Minute:
		return fmt.Sprintf("%ds", int(d.Seconds()))
	case d < time.Hour:
		return fmt.Sprintf("%dm", int(d.Minutes()))
	case d < 48*time.Hour:
		return fmt.Sprintf("%dh", int(d.Hours()))
	}
	return fmt.Sprintf("%dd", int(d.Hours())/24)
}
