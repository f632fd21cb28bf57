package fsm

import "slices"

// Project is one site or service, known by its name.
type Project struct {
	Name       string            `json:"name"`
	Domains    []string          `json:"domains,omitempty"`  // further hosts, sorted
	Metadata   map[string]string `json:"metadata,omitempty"` // the user's own
	Env        map[string]Sealed `json:"env,omitempty"`      // for every deployment made from now on
	Hook       *Hook             `json:"hook,omitempty"`
	Health     Condition         `json:"health,omitzero"`  // of the active deployment
	Active     string            `json:"active,omitempty"` // ID of the deployment that serves
	NextNumber uint64            `json:"next_number"`
	// EnvChanged says who changed the variables last, and when, by name; from Level6 on. Names that were removed since are in it for a while.
	EnvChanged map[string]EnvChange `json:"env_changed,omitempty"`
	// Maintenance is nil while users are served.
	Maintenance *Maintenance `json:"maintenance,omitempty"`
	// Volumes are the recorded volumes, sorted by name and node; from Level8 on. Use State.Volumes to read them.
	Volumes []VolumeRecord `json:"volumes,omitempty"`
	// VolumeChange is the ID of the refused deployment whose volume paths an operator has accepted.
	VolumeChange string `json:"volume_change,omitempty"`
	// Kept are data of its volumes that wait to be put back, after the cluster was restored from a backup.
	Kept      []KeptVolumes `json:"kept_volumes,omitempty"`
	CreatedAt Time          `json:"created_at"`
	UpdatedAt Time          `json:"updated_at"`
	Indexes
}

// Hook lets a git server deploy the project with a webhook.
type Hook struct {
	Secret   Sealed   `json:"secret"`
	Git      Git      `json:"git"`
	Branches []string `json:"branches,omitempty"` // path patterns; none means the repository's own branch only
	Seen     []string `json:"seen,omitempty"`     // the newest delivery IDs, oldest first
	// Environment chooses the overlay of the project file in the tree that is pushed.
	Environment string `json:"environment,omitempty"`
}

// CredentialKind is what a credential is for.
type CredentialKind string

// The kinds of credentials.
const (
	CredentialRegistry CredentialKind = "registry" // user name and password of an image registry
	CredentialGit      CredentialKind = "git"      // user name and password or token of a git server, over https
	CredentialSSH      CredentialKind = "ssh"      // a deploy key, with the host keys to expect
	// CredentialACME is for external account binding at a certificate authority: the key's ID as user name, its HMAC key as secret.
	CredentialACME CredentialKind = "acme"
	// CredentialRFC2136 is a TSIG key of a DNS server that takes updates: its name as user name, the key in base64 as secret.
	CredentialRFC2136 CredentialKind = "rfc2136"
	// CredentialSMTP is user name and password at a server that takes mail.
	CredentialSMTP CredentialKind = "smtp"
	// CredentialS3 is a key of an S3-compatible store: the access key as user name, the secret key as secret.
	CredentialS3 CredentialKind = "s3"
)

// Credential is what Kontiki shows to a registry or a git server.
type Credential struct {
	Name       string         `json:"name"`
	Kind       CredentialKind `json:"kind"`
	Server     string         `json:"server"` // host, or host:port: shown to no other
	Username   string         `json:"username,omitempty"`
	Secret     Sealed         `json:"secret"`
	KnownHosts string         `json:"known_hosts,omitempty"` // of ssh, in the form of OpenSSH's file
	Projects   []string       `json:"projects,omitempty"`    // that may use it, by name; none means all
	CreatedAt  Time           `json:"created_at"`
	UpdatedAt  Time           `json:"updated_at"`
	Indexes
}

// Cluster is what the whole group has in common.
type Cluster struct {
	ID        string   `json:"id"`
	SecretKey string   `json:"secret_key,omitempty"` // ID of the key that values are sealed with now
	Level     Level    `json:"level,omitzero"`       // 0 until the first command that raised it: see State.Level
	Timing    int      `json:"timing,omitzero"`      // the step of timings that the Raft group lives by: ClusterTiming
	CreatedAt Time     `json:"created_at"`
	Settings  Settings `json:"settings"`
	// ACME is the account that certificates are ordered with; nil before the first order.
	ACME *ACMEAccount `json:"acme,omitempty"`
	// ACMEPause is nil until the authority has first wanted to be left alone, or was away.
	ACMEPause *ACMEPause `json:"acme_pause,omitempty"`
	// FormerBases are base domains of before, the newest first.
	FormerBases []FormerBase `json:"former_bases,omitempty"`
	// Backups is the schedule that backups are made by, or were.
	Backups BackupSchedule `json:"backups,omitzero"`
	// Authorities are those that have followed the first one, the newest last.
	Authorities []Authority `json:"authorities,omitempty"`
	Indexes
}

// Settings steer the leader's decisions. They are part of the state, so that every leader decides alike.
type Settings struct {
	BaseDomain   string           `json:"base_domain"`
	NodeLost     Millis           `json:"node_lost"`     // without contact, or an engine that works, for this long a node's replicas are placed elsewhere
	NodeAway     Millis           `json:"node_away"`     // without contact for this long a running deployment goes on without a node
	Stuck        Millis           `json:"stuck"`         // without heartbeat or progress for this long a deployment is stuck
	MaxAttempts  int              `json:"max_attempts"`  // tries of a step before the deployment fails
	RetryBackoff Millis           `json:"retry_backoff"` // before the second try; doubles each time
	Builds       int              `json:"builds"`        // deployments one node builds at a time
	Queue        string           `json:"queue"`         // "latest": a newer queued deployment replaces older ones; "all": each runs
	Keep         int              `json:"keep"`          // releases that worked which are kept per project
	Deadlines    map[Phase]Millis `json:"deadlines"`     // per phase
	Sources      SourceRules      `json:"sources"`
	FullPass     Millis           `json:"full_pass"`    // how often the leader asks every node what it has
	DeepPass     Millis           `json:"deep_pass"`    // how often releases and blobs are compared byte by byte
	StuckPhases  map[Phase]Millis `json:"stuck_phases"` // in place of Stuck, for single phases
	// KeepLogs is for how long the logs of deployments that failed or were cancelled are kept, and what containers wrote that are
	// gone, by the log's own time; 0 for as long as the deployment is known.
	KeepLogs Millis `json:"keep_logs"`
	// WantedIdle is how long a release on demand runs after the last request for it.
	WantedIdle Millis `json:"wanted_idle"`
	// OnDemand is "on" when requests for their own hosts start replaced releases, otherwise "off".
	OnDemand string `json:"on_demand"`
	HTTPSSettings
	Alerts AlertRules `json:"alerts,omitzero" level:"6"`
	MailSettings
	BackupSettings
}

// SourceRules bound what deployments may be made from.
type SourceRules struct {
	Local   bool  `json:"local"`   // git repositories on the builder's own disk
	Private bool  `json:"private"` // git servers at loopback, private and link-local addresses
	Limit   int64 `json:"limit"`   // bytes of a clone
}

// DefaultSettings are those of a fresh cluster.
func DefaultSettings() Settings {
	return Settings{BaseDomain: "kontiki.localhost", NodeLost: 30_000, NodeAway: 3_000, Stuck: 300_000, MaxAttempts: 5,
		RetryBackoff: 500, Builds: 16, Queue: "latest", Keep: 5, KeepLogs: 7 * 24 * 3_600_000,
		Sources: SourceRules{Limit: 1 << 30}, FullPass: 60_000, DeepPass: 3_600_000, WantedIdle: 900_000, OnDemand: "on",
		Deadlines: deadlines(0, Level1)}
}

// NodeState is what the leader holds of a node.
type NodeState string

// The node states.
const (
	NodeReady NodeState = "ready"
	NodeAway  NodeState = "away" // out of contact for a moment: gets no new work
	NodeLost  NodeState = "lost" // out of contact for long: its replicas are placed elsewhere
	// NodeLeaving is removed as soon as nothing is served by it alone: until then it serves, and gets no new work.
	NodeLeaving NodeState = "leaving"
	// What follows is in Drain: contact comes and goes meanwhile.

	// NodeDraining is asked to serve nothing: its replicas are placed elsewhere first, then stop here.
	NodeDraining NodeState = "draining"
	NodeDrained  NodeState = "drained" // it serves nothing and gets no work until it is undrained
)

// Node is a member of the cluster.
type Node struct {
	ID          string       `json:"id"`
	ClusterAddr string       `json:"cluster_addr"` // host:port for Raft and the other nodes
	APIAddr     string       `json:"api_addr"`     // host:port for users
	IngressAddr string       `json:"ingress_addr"` // host:port for the users of what is deployed
	Engine      string       `json:"engine,omitempty"`
	Platform    string       `json:"platform,omitempty" level:"4"` // what its Docker engine runs, such as linux/arm64; "" when that is not known
	Version     string       `json:"version,omitempty"`
	Incarnation string       `json:"incarnation,omitempty"` // changes with the data directory
	State       NodeState    `json:"state"`
	Reason      string       `json:"reason,omitempty"` // why State is what it is
	StateAt     Time         `json:"state_at"`
	JoinedAt    Time         `json:"joined_at"`
	Removals    HeldRemovals `json:"removals,omitzero"`
	// Drain is NodeDraining or NodeDrained from when the node is to serve nothing, whatever State says of its contact.
	Drain NodeState `json:"drain,omitempty"`
	// DrainAt is when that was ordered; 0 without a drain, and for one that an earlier version has committed.
	DrainAt Time `json:"drain_at,omitzero"`
	// Certificate is the node's own, by which the others know it; zero until it has told.
	Certificate NodeCertificate `json:"certificate,omitzero" level:"7"`
	Indexes
}

// TakesWork reports whether the node is in contact and may be given something to do.
func (n *Node) TakesWork() bool { return n.State == NodeReady && n.Drain == "" }

// Shown is the one word for people: that it is drained, unless it is not even in contact, or leaves.
func (n *Node) Shown() NodeState {
	if n.State == NodeReady && n.Drain != "" {
		return n.Drain
	}
	return n.State
}

// What a node's Engine is once it has started: EngineDocker runs containers, EngineEmbedded static sites only.
const (
	EngineDocker   = "docker"
	EngineEmbedded = "embedded"
)

// HasDocker reports whether the node runs containers.
func (n *Node) HasDocker() bool { return n.Engine == EngineDocker }

// Runs reports whether the node can run the deployment: containers take an engine, and an image for its platform.
func (n *Node) Runs(d *Deployment) bool {
	return !d.IsImage() || n.HasDocker() && (d.Artifact == nil || d.Artifact.Image == nil || d.Artifact.Image.RunsOn(n.Platform))
}

// RemovedNode keeps the ID of a node that is gone for good: it is never accepted again.
type RemovedNode struct {
	ID string `json:"id"`
	At Time   `json:"at"`
	Indexes
}

// Token lets somebody use the API. The secret itself is stored nowhere.
type Token struct {
	ID        string `json:"id"`
	Name      string `json:"name"`
	Role      string `json:"role"` // TokenAdmin or TokenLimited
	Hash      []byte `json:"-" cbor:"hash"`
	CreatedAt Time   `json:"created_at"`
	RevokedAt Time   `json:"revoked_at,omitzero"`

	// What a limited token may do: see RightsOf.
	Grants  []Grant  `json:"grants,omitempty" level:"6"`
	Actions []string `json:"actions,omitempty" level:"6"` // it is good for these only; none for all that its role may do
	User    string   `json:"user,omitempty" level:"6"`    // whose it is: it may do no more than that person may now
	// Maker is the ID of the limited token that it was made with, with which it ends; "" for one that was made by somebody who was not
	// limited by a token.
	Maker     string `json:"maker,omitempty" level:"6"`
	Session   bool   `json:"session,omitempty" level:"6"` // it was made by signing in at a dashboard
	Address   string `json:"address,omitempty" level:"6"` // from which that was done
	ExpiresAt Time   `json:"expires_at,omitzero" level:"6"`
	// LastUsedAt is when it was last used, to within TokenUseStep.
	LastUsedAt Time `json:"last_used_at,omitzero" level:"6"`
	Indexes
}

// The roles that a token has in the log. Commit 112726b takes the first for one without limits, and refuses every other.
const (
	TokenAdmin   = "admin"
	TokenLimited = "limited"
)

// JoinToken admits one node, once.
type JoinToken struct {
	ID        string `json:"id"` // hex of the secret's SHA-256
	ExpiresAt Time   `json:"expires_at"`
	UsedBy    string `json:"used_by,omitempty"` // node ID
	Settled   bool   `json:"settled,omitempty"` // that node has been in contact: the token is good for nothing any more
	CreatedAt Time   `json:"created_at"`
	Indexes
}

// Blob says which nodes hold a content-addressed file.
type Blob struct {
	Digest    string   `json:"digest"`
	Size      int64    `json:"size"`  // bytes
	Nodes     []string `json:"nodes"` // sorted
	CreatedAt Time     `json:"created_at"`
	Retired   bool     `json:"retired,omitempty"` // a deployment that referred to it was forgotten
	Indexes
}

// RepairKind is what a repair does.
type RepairKind string

// The repairs.
const (
	RepairPlace     RepairKind = "place"      // make the node serve the project's active deployment
	RepairCleanup   RepairKind = "cleanup"    // remove what the node has of a deployment
	RepairForget    RepairKind = "forget"     // remove what the node has of a deleted project
	RepairFetchBlob RepairKind = "fetch_blob" // hold a copy of a blob
	RepairDropBlob  RepairKind = "drop_blob"  // remove a blob that nothing references
	RepairRestart   RepairKind = "restart"    // replace an unhealthy container or server
	RepairRemove    RepairKind = "remove"     // remove a zombie, which Object names as kind:id
	RepairRetire    RepairKind = "retire"     // drain and stop the containers of a deployment that was replaced; its image stays
)

// Repair is an order to one node outside a deployment's phases. It is committed before anything is done, and reported
// after.
type Repair struct {
	ID         string     `json:"id"`
	Kind       RepairKind `json:"kind"`
	Node       string     `json:"node"`
	Project    string     `json:"project,omitempty"`
	Deployment string     `json:"deployment,omitempty"`
	Digest     string     `json:"digest,omitempty"`
	// Object is kind:id of what RepairRemove removes, the part that a RepairPlace is for, ObjectDamaged for a RepairFetchBlob
	// that replaces a copy whose digest is another.
	Object  string    `json:"object,omitempty"`
	Reason  string    `json:"reason"`
	State   StepState `json:"state"` // pending, done or failed
	Attempt int       `json:"attempt"`
	Outcome
	Indexes
}

// Outcome is how and when a repair went.
type Outcome struct {
	OrderedAt  Time   `json:"ordered_at"`
	FinishedAt Time   `json:"finished_at,omitzero"`
	Message    string `json:"message,omitempty"`
}

// Audit is one user-made change.
type Audit struct {
	Index   uint64 `json:"index"`
	At      Time   `json:"at"`
	Actor   string `json:"actor"`
	Action  Kind   `json:"action"`
	Object  string `json:"object,omitempty"`
	Refused string `json:"refused,omitempty"` // the error's code when nothing changed
	// Project is the one that the change was about, "" for the cluster; known from Level6 on.
	Project string `json:"project,omitempty"`
	Caller
}

// Caller says how somebody's change came to the cluster. It is known from Level6 on.
type Caller struct {
	Token   string `json:"token,omitempty"`   // name of the token that was shown; of a person's sessions "session"
	Via     string `json:"via,omitempty"`     // ViaPage or ViaWebhook, "" for the API
	Address string `json:"address,omitempty"` // of who asked
	Request string `json:"request,omitempty"` // ID of the request
}

// Other ways than the API.
const (
	ViaPage    = "page"
	ViaWebhook = "webhook"
)

// Tombstone says that an object was removed, so that a mirror can follow.
type Tombstone struct {
	Table string `json:"table"`
	Key   string `json:"key"`
	// Last is the CBOR form of the object as it was last, until the mirror has that; empty when it has it already.
	Last []byte `json:"-" cbor:"last,omitempty"`
	Indexes
}

// with gives the sorted set with s in it; without gives it without s. Neither changes its argument.
func with(set []string, s string) []string {
	i, found := slices.BinarySearch(set, s)
	if found {
		return set
	}
	return slices.Insert(slices.Clone(set), i, s)
}

func without(set []string, s string) []string {
	return slices.DeleteFunc(slices.Clone(set), func(x string) bool { return x == s })
}

// Majority is how many of n nodes must hold a blob before it counts as stored: more than half, and all of fewer than 3.
func Majority(n int) int {
	if n < 3 {
		return n
	}
	return n/2 + 1
}
