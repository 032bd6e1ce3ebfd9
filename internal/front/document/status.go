package document

import (
	"cmp"
	"fmt"
	"maps"
	"path"
	"slices"
	"strconv"
	"time"

	"dominion/api/apipb"
	"dominion/internal/text/nameset"
	"dominion/internal/text/phrase"
	"dominion/target"
)

// Status is the JSON form of an overlord's status.
type Status struct {
	Name         string           `json:"name"`
	Version      string           `json:"version"`
	Started      *time.Time       `json:"started,omitempty"`
	Time         *time.Time       `json:"time,omitempty"` // the overlord's clock
	Minions      uint64           `json:"minions"`
	Connected    uint64           `json:"connected"`
	Pending      uint64           `json:"pending_requests"`
	RunningJobs  uint64           `json:"running_jobs"`
	LogID        string           `json:"log_id"`
	LogSize      uint64           `json:"log_size"`
	AuditProblem string           `json:"audit_problem"` // empty: none known
	StoreProblem string           `json:"store_problem"` // empty: the store takes writes
	StoreWarning string           `json:"store_warning"` // a coming problem with the store or with renewals; empty: none known
	Revocations  uint64           `json:"revocation_number"`
	RootKeyHere  bool             `json:"root_key_here"`
	Pin          string           `json:"pin"`
	RootHost     string           `json:"root_host,omitempty"`                // the overlord that holds the root's key; empty: this one
	Parent       *Parent          `json:"parent,omitempty"`                   // of a sub-overlord
	Nodes        *Nodes           `json:"nodes,omitempty"`                    // absent if this overlord does not provision
	Delegate     bool             `json:"delegate,omitempty"`                 // orders are routed by the map by default
	OneFleet     bool             `json:"one_fleet,omitempty" csv:"optional"` // a tree of overlords behaves as one fleet
	NextEnd      *CertificateEnd  `json:"next_end,omitempty"`                 // the certificate that ends first
	Ending       []CertificateEnd `json:"ending,omitempty"`                   // certificates whose renewal is overdue
	Policy       []string         `json:"policy_warnings,omitempty"`          // policy lines that give root on an overlord's host
	Away         uint64           `json:"away"`
	AwayNames    string           `json:"away_names,omitempty"`   // folded; at most 10
	Cloned       string           `json:"cloned_names,omitempty"` // folded
	Refusals

	StoreBytes uint64 `json:"store_bytes,omitempty" csv:"optional"` // the size of the store's data; absent: not known

	Versions []Version `json:"versions,omitempty"` // of the agents
	Notices  []Notice  `json:"notices,omitempty"`

	// PendingAtSites is absent without sub-overlords. Pending never includes its requests.
	PendingAtSites *PendingAtSites `json:"pending_at_sites,omitempty" csv:"optional"`

	// With Tree, the keys about machines and versions cover every level.
	Tree *Tree `json:"tree,omitempty"`
}

// StatusOf converts a status. It leaves Versions and Tree empty, because they need further requests.
func StatusOf(s *apipb.StatusResponse) Status {
	d := Status{
		Name: s.GetName(), Version: s.GetVersion(), Started: TimeOfMs(s.GetStartedAtMs()), Time: TimeOfMs(s.GetTimeMs()),
		Minions: s.GetMinions(), Connected: s.GetConnected(), Pending: s.GetPendingRequests(), RunningJobs: s.GetRunningJobs(),
		LogID: s.GetLogId(), LogSize: s.GetLogSize(), AuditProblem: s.GetAuditProblem(), StoreProblem: s.GetStoreProblem(), StoreWarning: s.GetStoreWarning(),
		Revocations: s.GetRevocationNumber(), RootKeyHere: s.GetRootKeyHere(), Pin: s.GetPin(), RootHost: s.GetRootHost(),
		Delegate: s.GetDelegate(), OneFleet: s.GetOneFleet(), Policy: s.GetPolicyWarnings(),
		Away: s.GetAway(), AwayNames: s.GetAwayNames(), Cloned: s.GetClonedNames(), Refusals: Refusals{s.GetRefusing(), s.GetRefusingNames()},
	}
	d.StoreBytes = s.GetStoreBytes()
	if p := s.GetParent(); p != nil {
		d.Parent = &Parent{Name: p.GetName(), Address: p.GetAddress(), Connected: p.GetConnected(), Since: TimeOfMs(p.GetSinceMs())}
	}
	if n := s.GetNodes(); n != nil {
		d.Nodes = &Nodes{n.GetAll(), n.GetHeld(), n.GetClaimed()}
	}
	if e := s.GetNextEnd(); e != nil {
		d.NextEnd = new(certificateEndOf(e))
	}
	for _, e := range s.GetEnding() {
		d.Ending = append(d.Ending, certificateEndOf(e))
	}
	for _, n := range s.GetNotices() {
		d.Notices = append(d.Notices, NoticeOf(n))
	}
	return d
}

// Notice is the JSON form of a notice.
type Notice struct {
	Subject string `json:"subject"`
	Level   string `json:"level"`
	Text    string `json:"text"`
}

// NoticeOf converts a notice.
func NoticeOf(n *apipb.Notice) Notice { return Notice{n.GetSubject(), n.GetLevel(), n.GetText()} }

// CertificateEnd is the JSON form of a certificate's expiry.
type CertificateEnd struct {
	Kind    string     `json:"kind"`
	Subject string     `json:"subject"`
	Names   string     `json:"names,omitempty"` // folded; absent for the overlord's own certificate
	Count   uint64     `json:"count,omitempty"` // of names
	Away    uint64     `json:"away,omitempty"`  // how many of them are not connected
	Ends    *time.Time `json:"ends"`
	Text    string     `json:"text"`
}

func certificateEndOf(e *apipb.CertificateEnd) CertificateEnd {
	return CertificateEnd{e.GetKind(), e.GetSubject(), e.GetNames(), e.GetCount(), e.GetAway(), TimeOfMs(e.GetEndsMs()), e.GetText()}
}

// Nodes is the JSON form of the node counts.
type Nodes struct {
	All     uint64 `json:"all"`
	Held    uint64 `json:"held"`    // not approved yet
	Claimed uint64 `json:"claimed"` // another machine tried to boot as one of these
}

func (d Nodes) String() string {
	text := strconv.FormatUint(d.All, 10)
	if d.Held > 0 {
		text += fmt.Sprintf(", %d held", d.Held)
	}
	if d.Claimed > 0 {
		text += fmt.Sprintf(", %d claimed by somebody else", d.Claimed)
	}
	if d.Held+d.Claimed > 0 {
		text += ": dominion node status"
	}
	return text
}

// Parent is the overlord above a sub-overlord.
type Parent struct {
	Name      string     `json:"name"`
	Address   string     `json:"address"`
	Connected bool       `json:"connected"`
	Since     *time.Time `json:"since,omitempty"` // of the session
}

// Refusals is the JSON form of the connected machines that refuse every order.
type Refusals struct {
	Refusing      uint64 `json:"refusing"`
	RefusingNames string `json:"refusing_names,omitempty"` // folded; truncated if there are many
}

func (d Refusals) String() string {
	return "orders refused by " + phrase.Plural(int(d.Refusing), "machine") + ": " + target.Readable(d.RefusingNames) +
		"; to see why: dominion machines"
}

// PendingAtSites is the JSON form of the requests for a certificate that wait at sub-overlords.
type PendingAtSites struct {
	Requests uint64            `json:"requests"`
	Sites    map[string]uint64 `json:"sites"`             // Sites has the sub-overlords at which some wait, by name.
	Unknown  []string          `json:"unknown,omitempty"` // Unknown has those that have not said how many wait.
}

// PendingAtSitesOf returns nil for a summary without sub-overlords.
func PendingAtSitesOf(s *apipb.TreeSummary) *PendingAtSites {
	if len(s.GetOverlords()) == 0 {
		return nil
	}
	d := &PendingAtSites{Sites: make(map[string]uint64)}
	for _, o := range s.GetOverlords() {
		site := path.Base(o.GetPath())
		if o.PendingRequests == nil {
			d.Unknown = append(d.Unknown, site)
		} else if n := o.GetPendingRequests(); n > 0 {
			d.Requests += n
			d.Sites[site] += n
		}
	}
	d.Unknown = nameset.Sort(d.Unknown)
	return d
}

// Describe returns the end of the line about requests. d may be nil.
func (d *PendingAtSites) Describe() (text string) {
	if d == nil {
		return ""
	}
	if d.Requests > 0 {
		text = fmt.Sprintf("; %d more at %s", d.Requests, phrase.ReadableNames(slices.Sorted(maps.Keys(d.Sites))))
	}
	if len(d.Unknown) > 0 {
		text += "; unknown at " + phrase.ReadableNames(d.Unknown)
	}
	return text
}

// Tree is the JSON form of the overlords below this one.
type Tree struct {
	Below       uint64        `json:"below"`       // These machines are below sub-overlords only.
	Unreachable uint64        `json:"unreachable"` // These are behind one that does not answer; they are not away.
	Missing     string        `json:"missing_from_map,omitempty"`
	Conflicts   string        `json:"conflicts,omitempty"`
	Overlords   []SubOverlord `json:"overlords"`
}

// SubOverlord is the JSON form of a sub-overlord and the machines directly below it.
type SubOverlord struct {
	Path      string `json:"path"`
	Minions   uint64 `json:"minions"`
	Connected uint64 `json:"connected"`
	Problem   string `json:"problem,omitempty"` // It says why the machines are unreachable.
	Brief     bool   `json:"brief,omitempty"`   // The overlord gave no versions, and no refusals.
}

// Version is the JSON form of the machines that run one version.
type Version struct {
	Version string `json:"version"`
	Count   int    `json:"count"`
	Names   string `json:"names"` // folded
}

// VersionsOf groups machines by their agent's version, the most common first.
func VersionsOf(machines []*apipb.Minion) []Version {
	names := make(map[string][]string)
	for _, m := range machines {
		if v := m.GetAgentVersion(); v != "" { // it has never connected otherwise
			names[v] = append(names[v], m.GetName())
		}
	}
	return sortVersions(names)
}

// sortVersions takes the names of the machines by their version.
func sortVersions(names map[string][]string) (out []Version) {
	for version, list := range names {
		out = append(out, Version{version, len(list), target.Fold(list)})
	}
	slices.SortFunc(out, func(x, y Version) int { return cmp.Or(y.Count-x.Count, cmp.Compare(x.Version, y.Version)) })
	return out
}

// MaxAwayNames limits the names in Status.AwayNames.
const MaxAwayNames = 10

// ReplaceMapNotices takes the notices of a summary, which may be nil, in place of those that the overlord had kept.
func (d *Status) ReplaceMapNotices(s *apipb.TreeSummary) {
	if s != nil {
		d.Notices = slices.DeleteFunc(d.Notices, func(n Notice) bool { return n.Subject == "map" })
	}
	for _, n := range s.GetNotices() {
		d.Notices = append(d.Notices, NoticeOf(n))
	}
}
