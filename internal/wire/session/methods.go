package session

import (
	"encoding/json"

	"dominion/internal/machine/event"
)

// The session's own methods: they need no order, and each goes one way.
// Arguments and results are JSON; bytes are base64 in it.
const (
	MethodFacts       = "session.facts"       // minion to overlord: its facts; overlord to minion, without arguments: send them
	MethodRenew       = "session.renew"       // minion to overlord: RenewArgs, answered by RenewResult
	MethodReconnect   = "session.reconnect"   // minion to the overlord that dialled it: reconnect, the certificate is new
	MethodRevocations = "session.revocations" // overlord to minion: RevocationsArgs, answered by RevocationsResult
	MethodJob         = "session.job"         // overlord to minion: JobArgs, answered by JobResult
	MethodCheckpoint  = "session.checkpoint"  // overlord to minion: CheckpointArgs, whose head may be empty, answered by CheckpointResult
	MethodRefused     = "session.refused"     // minion to overlord, without arguments: it refuses this overlord's orders; MethodCheckpoint returns the reason
)

// RenewArgs asks for a new certificate of the same identity.
type RenewArgs struct {
	CSR []byte `json:"csr"` // PKCS#10, DER
}

// RenewResult holds the new certificate.
type RenewResult struct {
	Chain [][]byte `json:"chain"` // DER: leaf, issuing CA, root
}

// RevocationsArgs carries a new revocation list.
type RevocationsArgs struct {
	List []byte `json:"list"` // an encoded fleetpb.Signed
}

// CheckpointArgs carries the overlord's newest checkpoint and its proof.
type CheckpointArgs struct {
	Head []byte `json:"head"` // an encoded fleetpb.LogHead
}

// RevocationsResult holds the number of the list that a minion uses.
type RevocationsResult struct {
	Number uint64 `json:"number"`
	Others bool   `json:"others,omitempty"` // It also holds lists with entries that this one lacks; see MethodLists.
}

// CheckpointResult holds the checkpoints that a minion remembers. If the minion does not accept the head,
// it answers call.AuditRefused instead.
type CheckpointResult struct {
	Checkpoints [][]byte `json:"checkpoints"`       // signed notes, one for each log id
	TimeMs      int64    `json:"time_ms,omitempty"` // the minion's clock, Unix milliseconds
	Refuses     string   `json:"refuses,omitempty"` // why it refuses orders that change something; empty: no known reason
}

// JobArgs asks for the state of a job that this overlord, or one that shares its store, has sent.
type JobArgs struct {
	Job string `json:"job"` // call.JobID.String
	// Cancel withdraws the job first: a waiting job never starts, and a running one is told to stop.
	Cancel bool `json:"cancel,omitempty"`
	// Refuse ends the job with this result, unless it is a command or change that has started.
	Refuse *Refusal `json:"refuse,omitempty"`
	// Cleanup lets the steps with always follow Cancel or Refuse, for ten minutes in all.
	Cleanup bool `json:"cleanup,omitempty"`
	// Bar makes the peer refuse the order if it comes later, also as a delegation.
	Bar bool `json:"bar,omitempty"`
}

// JobState is the state of a job on a machine.
type JobState string

// The states of a job on a machine.
const (
	JobNone     JobState = "none"     // the journal has no record of it
	JobRunning  JobState = "running"  // it waits to start, or runs; ask again
	JobFinished JobState = "finished" // with the result
)

// JobResult answers JobArgs. If the machine went down after it had started a method, the outcome is not
// known: such a job is finished, with call.Unknown.
type JobResult struct {
	State  JobState        `json:"state"`
	Code   uint32          `json:"code,omitempty"`
	Detail string          `json:"detail,omitempty"`
	TookUs uint64          `json:"took_us,omitempty"`
	Output json.RawMessage `json:"output,omitempty"` // at most 1 MiB

	// WaitsFor is what a running job waits for, such as "job ID of ann". It is empty if the job does not wait.
	WaitsFor string `json:"waits_for,omitempty"`
	// HasWaited repeats an ACK with WAITED for a running job.
	HasWaited bool `json:"waited,omitempty"`
}

// MethodGrant passes the request of a new overlord to the parent. The minion's side sends GrantArgs and
// gets GrantResult.
const MethodGrant = "session.grant"

// Limits of forwarded requests.
const (
	MaxGrant = 32 << 10 // bytes of GrantArgs, encoded
	MaxVia   = 16       // overlords that may pass one request on
)

// GrantArgs is the request of an overlord that enrols or renews. Each overlord passes it to its parent
// until it reaches the host of the root's key.
type GrantArgs struct {
	CSR        []byte `json:"csr"`         // PKCS#10, DER
	IssuingCSR []byte `json:"issuing_csr"` // PKCS#10, DER
	LogKey     []byte `json:"log_key"`
	LogID      string `json:"log_id"`
	Signature  []byte `json:"signature"` // by the key of CSR, over all of the above
	Token      string `json:"token,omitempty"`
	Renew      bool   `json:"renew,omitempty"` // the requester has a certificate for the key of CSR
	// From is the origin of the request, and Via lists the overlords that forwarded it before the sender.
	// Both are only claims of those overlords.
	From string   `json:"from,omitempty"`
	Via  []string `json:"via,omitempty"` // at most MaxVia
}

// GrantState is the state of such a request.
type GrantState string

// The states of a request.
const (
	GrantWaiting  GrantState = "pending"
	GrantGranted  GrantState = "granted"
	GrantRejected GrantState = "rejected"
)

// GrantResult answers GrantArgs. The requester verifies it.
type GrantResult struct {
	State        GrantState `json:"state"`
	Chain        [][]byte   `json:"chain,omitempty"`   // DER: leaf, root
	Issuing      []byte     `json:"issuing,omitempty"` // DER
	LogKey       []byte     `json:"log_key,omitempty"` // the root's statement
	Detail       string     `json:"detail,omitempty"`
	RetryAfterMs uint64     `json:"retry_after_ms,omitempty"`
	Revocations  []byte     `json:"revocations,omitempty"` // the signed list
	Fingerprint  string     `json:"fingerprint,omitempty"`
	RootHost     string     `json:"root_host,omitempty"` // the overlord that holds the root's key
}

// MethodRevoke forwards, like MethodGrant, a sub-overlord's request to revoke certificates of its
// machines: RevokeArgs, answered by RevokeResult.
const MethodRevoke = "session.revoke"

// MaxRevoke is the size of the largest RevokeArgs in bytes, encoded.
const MaxRevoke = 256 << 10

// RevokeArgs is the request, signed by the overlord that the machines belong to.
type RevokeArgs struct {
	Overlord  string   `json:"overlord"`
	Leaves    [][]byte `json:"leaves"` // DER
	Reason    string   `json:"reason"`
	Actor     string   `json:"actor"`
	Signature []byte   `json:"signature"`
	Hops      int      `json:"hops,omitempty"` // overlords that have passed it on; at most MaxVia
}

// RevokeResult holds the revocation list that names the certificates.
type RevokeResult struct {
	Number uint64 `json:"number"`
	List   []byte `json:"list"` // an encoded fleetpb.Signed
}

// MethodRecover forwards, like MethodGrant, a sub-overlord's request for a recovery statement about its
// restored audit log: RecoverArgs, answered by RecoverResult.
const MethodRecover = "session.recover"

// MaxRecover is the size of the largest RecoverArgs in bytes, encoded.
const MaxRecover = 8 << 10

// RecoverArgs is the request, signed by the overlord that owns the log.
type RecoverArgs struct {
	Overlord  string `json:"overlord"`
	Recovery  []byte `json:"recovery"` // an encoded fleetpb.Recovery
	Actor     string `json:"actor"`
	Token     string `json:"token"`
	Signature []byte `json:"signature"`
	Hops      int    `json:"hops,omitempty"` // overlords that have passed it on; at most MaxVia
	// Amends says that the statement is about an epoch which has begun already.
	Amends bool `json:"amends,omitempty"`
}

// RecoverResult holds the root's statement.
type RecoverResult struct {
	Statement []byte `json:"statement"` // an encoded fleetpb.Signed
}

// An overlord calls these at the agent inside a sub-overlord.
const (
	// MethodDelegate passes an order on. Its arguments are an encoded fleetpb.Delegate. The receiver opens
	// a stream "events" of apipb.CallEvents, each prefixed with its length as a varint, and a stream
	// "output" for live output. The answer has no output. It comes when every machine has a stored result.
	MethodDelegate = "session.delegate"
	// MethodMap asks for the machines directly below: MapArgs, answered by MapResult.
	MethodMap = "session.map"
	// MethodGroups asks for the members of groups: GroupsArgs, answered by GroupsResult.
	MethodGroups = "session.groups"
)

// MapArgs asks an overlord for the machines directly below it, or below the sub-overlord at Path.
type MapArgs struct {
	Path  []string `json:"path,omitempty"`  // at most call.MaxHops; each overlord removes the first
	After string   `json:"after,omitempty"` // last name of the previous page; empty: the first page

	// Details asks for MapMachine.Detail, Facts for the facts in it, and Groups for MapResult.Groups. An older
	// overlord ignores them, and does not pass them on.
	Details bool `json:"details,omitempty"`
	Facts   bool `json:"facts,omitempty"`
	Groups  bool `json:"groups,omitempty"`

	// Census asks for MapResult.Census in place of pages. Known is the digest of the names that the caller has from an
	// earlier census. Names limits the pages to these machines, folded.
	Census bool   `json:"census,omitempty"`
	Known  []byte `json:"known,omitempty"`
	Names  string `json:"names,omitempty"`

	// Pending asks for MapResult.Pending.
	Pending bool `json:"pending,omitempty"`
}

// MapResult answers MapArgs.
type MapResult struct {
	Machines []MapMachine `json:"machines"` // sorted by name; at most MaxMapPage
	More     bool         `json:"more,omitempty"`

	Detailed bool              `json:"detailed,omitempty"` // The machines have details.
	Groups   map[string]string `json:"groups,omitempty"`   // The first page has each group's folded members.

	// Problems are those of the overlord itself, on the first page after MapArgs.Details. Nil means unknown.
	Problems []MapProblem `json:"problems,omitzero"`
	// Pending counts the requests for a certificate, on the first page after MapArgs.Pending. Nil means unknown.
	Pending *uint32 `json:"pending,omitempty"`

	// Census has all machines that Machines lacks. With it there is no further page.
	Census *MapCensus `json:"census,omitempty"`
}

// MapProblem is a problem in a sub-overlord's status.
type MapProblem struct {
	Text      string `json:"text"`              // Text begins with the subject.
	IsFailure bool   `json:"failure,omitempty"` // IsFailure means that its plain status exits with 3.
}

// MaxMapPage is how many machines one MapResult names.
const MaxMapPage = 10_000

// MapMachine is a machine of an overlord.
type MapMachine struct {
	Name        string `json:"name"`
	Fingerprint string `json:"fingerprint,omitempty"` // sha256:… of its key
	Alive       bool   `json:"alive,omitempty"`       // it has a session
	Overlord    bool   `json:"overlord,omitempty"`
	Ephemeral   bool   `json:"ephemeral,omitempty"`
	Problem     string `json:"problem,omitempty"` // why it has no session

	Detail *MapDetail `json:"detail,omitempty"`
}

// GroupsArgs asks an overlord and those below it for the members of groups.
type GroupsArgs struct {
	Names []string `json:"names"`          // without @; SOURCE/GROUP for those of a program
	Hops  int      `json:"hops,omitempty"` // overlords that have passed it on; at most call.MaxHops
	// Where, if not empty, is a condition (package where) to match the machines against.
	Where string `json:"where,omitempty"`
	// Members maps each group, as written in Where, to the folded members that the overlords above know.
	Members map[string]string `json:"members,omitempty"`
	// Labels holds the labels that Where reads, as far as the overlords above know them.
	Labels Labels `json:"labels,omitempty"`
}

// Labels holds folded machines by key and value.
type Labels map[string]map[string]string

// GroupsResult answers GroupsArgs. It omits groups that no overlord knows. The answer of each overlord
// stays separate, so that the caller can check it against the map: an overlord is trusted only about the
// machines below it.
type GroupsResult struct {
	Groups map[string]string       `json:"groups,omitempty"` // name to folded members, as this overlord knows them
	Below  map[string]GroupsResult `json:"below,omitempty"`  // answers of its sub-overlords, by name
	Silent string                  `json:"silent,omitempty"` // folded; sub-overlords that did not answer
	Match  *MatchResult            `json:"match,omitempty"`  // when there was a condition
	// Version is that of the overlord's records; see DirectoryResult.
	Version string `json:"version,omitempty"`
}

// MatchResult lists the machines directly below an overlord that match a condition.
type MatchResult struct {
	Names    string `json:"names,omitempty"`    // folded; machines that match
	Unjudged string `json:"unjudged,omitempty"` // folded; machines for which the overlord cannot decide
	Problem  string `json:"problem,omitempty"`  // why it can decide for no machine
	// Labels lists each KEY and KEY=VALUE of the condition that was set at this overlord.
	Labels []string `json:"labels,omitempty"`
	// Packages has those of the condition that some machine has, and says whether a version has an epoch.
	Packages map[string]bool `json:"packages,omitempty"`
	// IgnoresRelease says that a version without a release has matched every release.
	IgnoresRelease bool `json:"ignores_release,omitempty"`
	// Doubts name the machines that the condition probably misjudges.
	Doubts []MatchDoubt `json:"doubts,omitempty"`
}

// MatchDoubt is a where.Doubt with its machines.
type MatchDoubt struct {
	Kind     string `json:"kind"`
	Subject  string `json:"subject"`
	Detail   string `json:"detail,omitempty"`
	Machines string `json:"machines"` // Machines is folded.
}

// Limits of GroupsArgs and GroupsResult.
const (
	MaxGroups       = 2048    // groups in one question
	MaxGroupsAnswer = 3 << 20 // bytes of a GroupsResult, encoded
)

// MethodOrders asks which of a sub-overlord's open orders from its parent are over. The sub-overlord sends
// OrdersArgs when a session with the parent begins, and gets OrdersResult.
const MethodOrders = "session.orders"

// MaxOrders is how many orders one OrdersArgs may name.
const MaxOrders = 1000

// OrdersArgs names orders that the parent passed on.
type OrdersArgs struct {
	Jobs []string `json:"jobs"` // call.JobID.String of the orders; at most MaxOrders
	// TakesDoubts asks for OrdersResult.Doubted. Without it such orders count as over.
	TakesDoubts bool `json:"takes_doubts,omitempty"`
	// TakesGivenUp asks for OrdersResult.GivenUp. Without it such orders count as over.
	TakesGivenUp bool `json:"takes_given_up,omitempty"`
}

// OrdersResult answers OrdersArgs.
type OrdersResult struct {
	Over []string `json:"over,omitempty"` // orders that were withdrawn, or whose results are no longer awaited
	// Doubted are the orders whose cancellation a restore may have lost. They must not begin on any further machine.
	Doubted []string `json:"doubted,omitempty"`
	// GivenUp are the orders that were closed without a cancellation. Their started commands run on.
	GivenUp []string `json:"given_up,omitempty"`
}

// MethodCluster announces a version of the cluster data to a machine, or asks which version it has. The
// overlord sends ClusterArgs. The machine answers ClusterResult once it has taken the version and serves
// it, or with the reason why it does not.
const MethodCluster = "session.cluster"

// ClusterArgs announces a version of the cluster data. Without a header it is only a query.
type ClusterArgs struct {
	Header []byte `json:"header,omitempty"` // an encoded fleetpb.ClusterSigned
	Key    []byte `json:"key,omitempty"`    // the HMAC key; only for candidates
}

// ClusterResult describes the cluster data that a machine has.
type ClusterResult struct {
	Header  []byte `json:"header,omitempty"`  // of the newest accepted version, as received
	Serving bool   `json:"serving,omitempty"` // it answers queries with that version
	Listen  string `json:"listen,omitempty"`  // the address of its socket
	Error   string `json:"error,omitempty"`   // why it refused the announced version, or does not serve
}

// MethodClusterData lets a machine fetch an announced version piece by piece: ClusterDataArgs, answered by
// ClusterDataResult.
const MethodClusterData = "session.clusterdata"

// MaxClusterPiece is the most bytes in a ClusterDataResult. In base64 they fit into one RESULT.
const MaxClusterPiece = 180 << 10

// ClusterDataArgs asks for a piece of a compressed document.
type ClusterDataArgs struct {
	Digest []byte `json:"digest"`           // SHA-256 of the compressed document
	Offset int64  `json:"offset,omitempty"` // bytes
}

// ClusterDataResult is a piece of MaxClusterPiece bytes, or fewer at the end of the document.
type ClusterDataResult struct {
	Data []byte `json:"data"`
}

// MethodRecords sends the overlord a machine's log records of calls on its Func face: RecordsArgs,
// answered by RecordsResult.
const MethodRecords = "session.records"

// Limits of one RecordsArgs.
const (
	MaxRecords     = 256       // leaves
	MaxRecordsSize = 256 << 10 // bytes of all leaves
	MaxRecordLeaf  = 4 << 10   // bytes of one leaf
)

// RecordsArgs holds leaves of the machine's own log, in order. Without leaves it asks for the overlord's
// position, or states that there are none up to Next.
type RecordsArgs struct {
	Log    string       `json:"log"`              // id of the machine's own log
	Leaves []RecordLeaf `json:"leaves,omitempty"` // of calls on the Func face
	Next   int64        `json:"next,omitempty"`   // index up to which there are no others
	// Lost counts the leaves of any kind that were removed before the Func records among them could be
	// sent to this overlord.
	Lost int64 `json:"lost,omitempty"`
}

// RecordLeaf is one leaf with its index.
type RecordLeaf struct {
	Index int64  `json:"index"`
	Leaf  []byte `json:"leaf"` // an encoded auditpb.MinionRecord
}

// RecordsResult holds the index up to which the overlord's log has durably stored the leaves.
type RecordsResult struct {
	Next int64 `json:"next"`
}

// MethodEvents sends the overlord the events of a machine's rules. A sub-overlord also sends those of the
// machines below it. The arguments are EventsArgs, answered by EventsResult.
const MethodEvents = "session.events"

// Limits of one EventsArgs.
const (
	MaxEvents     = 256       // events
	MaxEventsSize = 512 << 10 // bytes, encoded
)

// EventsArgs holds events of one feed, ordered by index. Without events it asks for the overlord's
// position in the feed.
type EventsArgs struct {
	Feed   string        `json:"feed"` // id of the feed; a new feed starts at index 0
	Events []event.Event `json:"events,omitempty"`
}

// EventsResult holds the index up to which the overlord has durably stored a feed.
type EventsResult struct {
	Next int64 `json:"next"`
}

// MethodOffer is about the methods that a machine offers beyond those of its agent. The overlord calls it
// without arguments to fetch the offer whose digest was in HELLO or announced since, and gets OfferResult.
// The minion calls it with OfferArgs to announce a new digest, and gets the answer once the overlord has
// the offer.
const MethodOffer = "session.offer"

// OfferArgs announces a new offer.
type OfferArgs struct {
	Digest []byte `json:"digest,omitempty"` // SHA-256 of the offer; empty: nothing is offered
}

// OfferResult holds an offer.
type OfferResult struct {
	Offer []byte `json:"offer,omitempty"` // a module.Offer in JSON
}
