package fsm

import "slices"

// Project is one site or service, identified by its name.
type Project struct {
	Name       string            `json:"name"`
	Domains    []string          `json:"domains,omitempty"`  // custom domains, sorted
	Metadata   map[string]string `json:"metadata,omitempty"` // user-defined
	Env        map[string]Sealed `json:"env,omitempty"`      // variables for all future deployments
	Hook       *Hook             `json:"hook,omitempty"`
	Health     Condition         `json:"health,omitzero"`  // health of the live deployment
	Active     string            `json:"active,omitempty"` // ID of the live deployment
	NextNumber uint64            `json:"next_number"`
	// EnvChanged records the last change to each variable, by name; from Level6 on. Removed variables stay in it for a
	// while.
	EnvChanged map[string]EnvChange `json:"env_changed,omitempty"`
	// Maintenance is nil unless the project is in maintenance mode.
	Maintenance *Maintenance `json:"maintenance,omitempty"`
	// Volumes are the recorded volumes, sorted by name and node; from Level8 on. Use State.Volumes to read them.
	Volumes []VolumeRecord `json:"volumes,omitempty"`
	// VolumeChange is the ID of the refused deployment whose volume paths an operator has accepted.
	VolumeChange string `json:"volume_change,omitempty"`
	// HostRights are the host rights that an administrator has granted, sorted; from Level8 on. See Spec.HostRights.
	HostRights []string `json:"host_rights,omitempty"`
	// Kept is the volume data from a backup that is waiting to be restored.
	Kept      []KeptVolumes `json:"kept_volumes,omitempty"`
	CreatedAt Time          `json:"created_at"`
	UpdatedAt Time          `json:"updated_at"`
	Indexes
}

// Hook lets a git server deploy the project with a webhook.
type Hook struct {
	Secret   Sealed   `json:"secret"`
	Git      Git      `json:"git"`
	Branches []string `json:"branches,omitempty"` // path patterns; empty means only the configured branch
	Seen     []string `json:"seen,omitempty"`     // the newest delivery IDs, oldest first
	// Environment selects the overlay in the pushed project file.
	Environment string `json:"environment,omitempty"`
}

// CredentialKind is what a credential is for.
type CredentialKind string

// The kinds of credentials.
const (
	CredentialRegistry CredentialKind = "registry" // user name and password of an image registry
	CredentialGit      CredentialKind = "git"      // user name and password or token of a git server, over https
	CredentialSSH      CredentialKind = "ssh"      // a deploy key, with the host keys to expect
	// CredentialACME is an external account binding for an ACME CA. The user name is the key ID and the secret is the
	// HMAC key.
	CredentialACME CredentialKind = "acme"
	// CredentialRFC2136 is a TSIG key for dynamic DNS updates. The user name is the key name and the secret is the
	// base64-encoded key.
	CredentialRFC2136 CredentialKind = "rfc2136"
	// CredentialSMTP is the user name and password for an SMTP server.
	CredentialSMTP CredentialKind = "smtp"
	// CredentialS3 is a key for an S3-compatible store. The user name is the access key and the secret is the secret
	// key.
	CredentialS3 CredentialKind = "s3"
)

// Credential authenticates Kontiki to an external server, such as a registry or a git server.
type Credential struct {
	Name       string         `json:"name"`
	Kind       CredentialKind `json:"kind"`
	Server     string         `json:"server"` // host or host:port; the credential is sent to no other
	Username   string         `json:"username,omitempty"`
	Secret     Sealed         `json:"secret"`
	KnownHosts string         `json:"known_hosts,omitempty"` // for SSH, in OpenSSH's known_hosts format
	Projects   []string       `json:"projects,omitempty"`    // names of the projects that may use it; empty means all
	CreatedAt  Time           `json:"created_at"`
	UpdatedAt  Time           `json:"updated_at"`
	Indexes
}

// Cluster holds the cluster-wide state.
type Cluster struct {
	ID        string   `json:"id"`
	SecretKey string   `json:"secret_key,omitempty"` // ID of the current encryption key for secrets
	Level     Level    `json:"level,omitzero"`       // 0 until it is first raised; use State.Level
	Timing    int      `json:"timing,omitzero"`      // the Raft timeout tier; see ClusterTiming
	CreatedAt Time     `json:"created_at"`
	Settings  Settings `json:"settings"`
	// ACME is the account used to order certificates; nil before the first order.
	ACME *ACMEAccount `json:"acme,omitempty"`
	// ACMEPause is nil until the CA has first rate-limited the cluster or been unavailable.
	ACMEPause *ACMEPause `json:"acme_pause,omitempty"`
	// FormerBases lists previous base domains, newest first.
	FormerBases []FormerBase `json:"former_bases,omitempty"`
	// Backups is the current or most recent backup schedule.
	Backups BackupSchedule `json:"backups,omitzero"`
	// Authorities lists the successors of the original CA, newest last.
	Authorities []Authority `json:"authorities,omitempty"`
	Indexes
}

// Settings control the leader's decisions. They are replicated, so that every leader decides the same way.
type Settings struct {
	BaseDomain   string           `json:"base_domain"`
	NodeLost     Millis           `json:"node_lost"`     // a node's replicas move after this long without contact or a working engine
	NodeAway     Millis           `json:"node_away"`     // a running deployment continues without a node after this long without contact
	Stuck        Millis           `json:"stuck"`         // a deployment is stuck after this long without a heartbeat or progress
	MaxAttempts  int              `json:"max_attempts"`  // attempts at a step before the deployment fails
	RetryBackoff Millis           `json:"retry_backoff"` // delay before the first retry; doubles each time
	Builds       int              `json:"builds"`        // concurrent builds per node
	Queue        string           `json:"queue"`         // "latest": a newer queued deployment replaces older ones; "all": each runs
	Keep         int              `json:"keep"`          // successful deployments retained per project
	Deadlines    map[Phase]Millis `json:"deadlines"`     // time limit for each phase
	Sources      SourceRules      `json:"sources"`
	FullPass     Millis           `json:"full_pass"`    // interval between full inventories of every node
	DeepPass     Millis           `json:"deep_pass"`    // interval between byte-by-byte checks of releases and blobs
	StuckPhases  map[Phase]Millis `json:"stuck_phases"` // overrides Stuck for individual phases
	// KeepLogs is how long, in log time, the logs of failed or cancelled deployments and of removed containers are
	// kept. 0 keeps them as long as the deployment is in the state.
	KeepLogs Millis `json:"keep_logs"`
	// WantedIdle is how long an on-demand deployment keeps running after its last request.
	WantedIdle Millis `json:"wanted_idle"`
	// OnDemand is "on" if a request for a superseded deployment's own host starts it, and otherwise "off".
	OnDemand string `json:"on_demand"`
	// NetworkPool is the address range of the project networks; see Pool. If it is empty, the first node that needs one sets it.
	NetworkPool string `json:"network_pool,omitempty" level:"8"`
	HTTPSSettings
	Alerts AlertRules `json:"alerts,omitzero" level:"6"`
	MailSettings
	BackupSettings
}

// SourceRules restrict the sources of deployments.
type SourceRules struct {
	Local   bool  `json:"local"`   // allow git repositories on the builder's own disk
	Private bool  `json:"private"` // allow git servers at loopback and private addresses
	Limit   int64 `json:"limit"`   // maximum size of a clone, in bytes
}

// DefaultSettings returns the settings of a new cluster.
func DefaultSettings() Settings {
	return Settings{BaseDomain: "kontiki.localhost", NodeLost: 30_000, NodeAway: 3_000, Stuck: 300_000, MaxAttempts: 5,
		RetryBackoff: 500, Builds: 16, Queue: "latest", Keep: 5, KeepLogs: 7 * 24 * 3_600_000,
		Sources: SourceRules{Limit: 1 << 30}, FullPass: 60_000, DeepPass: 3_600_000, WantedIdle: 900_000, OnDemand: "on",
		Deadlines: deadlines(0, Level1)}
}

// NodeState is a node's status, as determined by the leader.
type NodeState string

// The node states.
const (
	NodeReady NodeState = "ready"
	NodeAway  NodeState = "away" // briefly unreachable: gets no new work
	NodeLost  NodeState = "lost" // unreachable for a long time: its replicas are placed elsewhere
	// NodeLeaving is being removed. It keeps serving, but gets no new work, until no deployment depends on it alone.
	NodeLeaving NodeState = "leaving"
	// The following states are stored in Node.Drain, independently of the node's reachability.

	// NodeDraining is being drained: its replicas are placed elsewhere first and then stopped.
	NodeDraining NodeState = "draining"
	NodeDrained  NodeState = "drained" // the node has no replicas and gets no work until it is undrained
)

// Node is a member of the cluster.
type Node struct {
	ID          string       `json:"id"`
	ClusterAddr string       `json:"cluster_addr"` // host:port for Raft and the other nodes
	APIAddr     string       `json:"api_addr"`     // host:port of the API
	IngressAddr string       `json:"ingress_addr"` // host:port of the ingress
	Engine      string       `json:"engine,omitempty"`
	Platform    string       `json:"platform,omitempty" level:"4"` // its Docker engine's platform, such as linux/arm64; "" if unknown
	Version     string       `json:"version,omitempty"`
	Incarnation string       `json:"incarnation,omitempty"` // changes with the data directory
	State       NodeState    `json:"state"`
	Reason      string       `json:"reason,omitempty"` // reason for the current State
	StateAt     Time         `json:"state_at"`
	JoinedAt    Time         `json:"joined_at"`
	Removals    HeldRemovals `json:"removals,omitzero"`
	// Drain is NodeDraining or NodeDrained once a drain has been requested, regardless of State.
	Drain NodeState `json:"drain,omitempty"`
	// DrainAt is when the drain was requested. It is 0 if there is none, or if an earlier version committed it.
	DrainAt Time `json:"drain_at,omitzero"`
	// Certificate describes the certificate that the node authenticates with. It is zero until the node has reported
	// it.
	Certificate NodeCertificate `json:"certificate,omitzero" level:"7"`
	// Info is nil until the node has reported its labels and capacity.
	Info *NodeInfo `json:"info,omitempty" level:"8"`
	Indexes
}

// TakesWork reports whether the node is schedulable: it is ready and is not draining or drained.
func (n *Node) TakesWork() bool { return n.State == NodeReady && n.Drain == "" }

// Shown returns the state to display: the drain state of a ready node that has one, and otherwise State.
func (n *Node) Shown() NodeState {
	if n.State == NodeReady && n.Drain != "" {
		return n.Drain
	}
	return n.State
}

// The values of Node.Engine once the node has started. EngineDocker runs containers; EngineEmbedded serves only static
// sites.
const (
	EngineDocker   = "docker"
	EngineEmbedded = "embedded"
)

// HasDocker reports whether the node runs containers.
func (n *Node) HasDocker() bool { return n.Engine == EngineDocker }

// Runs reports whether the node can run the deployment. Containers require a Docker engine and an image for its
// platform.
func (n *Node) Runs(d *Deployment) bool {
	return !d.IsImage() || n.HasDocker() && (d.Artifact == nil || d.Artifact.Image == nil || d.Artifact.Image.RunsOn(n.Platform))
}

// RemovedNode records the ID of a permanently removed node. That ID is never accepted again.
type RemovedNode struct {
	ID string `json:"id"`
	At Time   `json:"at"`
	Indexes
}

// Token grants access to the API. Only a hash of its secret is stored.
type Token struct {
	ID        string `json:"id"`
	Name      string `json:"name"`
	Role      string `json:"role"` // TokenAdmin or TokenLimited
	Hash      []byte `json:"-" cbor:"hash"`
	CreatedAt Time   `json:"created_at"`
	RevokedAt Time   `json:"revoked_at,omitzero"`

	// The permissions of a limited token; see RightsOf.
	Grants  []Grant  `json:"grants,omitempty" level:"6"`
	Actions []string `json:"actions,omitempty" level:"6"` // the only actions allowed; empty allows all that its role does
	User    string   `json:"user,omitempty" level:"6"`    // the token's owner, whose current roles also limit the token
	// Maker is the ID of the limited token that created this one; revoking that token revokes this one. It is "" if the
	// creator was not limited by a token.
	Maker     string `json:"maker,omitempty" level:"6"`
	Session   bool   `json:"session,omitempty" level:"6"` // created by signing in to the dashboard
	Address   string `json:"address,omitempty" level:"6"` // client address from which the user signed in
	ExpiresAt Time   `json:"expires_at,omitzero" level:"6"`
	// LastUsedAt is when the token was last used, to within TokenUseStep.
	LastUsedAt Time `json:"last_used_at,omitzero" level:"6"`
	Indexes
}

// The values of Token.Role. Commit 112726b treats TokenAdmin as unlimited and rejects every other value.
const (
	TokenAdmin   = "admin"
	TokenLimited = "limited"
)

// JoinToken admits one node, once.
type JoinToken struct {
	ID        string `json:"id"` // hex of the secret's SHA-256
	ExpiresAt Time   `json:"expires_at"`
	UsedBy    string `json:"used_by,omitempty"` // node ID
	Settled   bool   `json:"settled,omitempty"` // the node in UsedBy has made contact, so the token cannot be reused
	CreatedAt Time   `json:"created_at"`
	Indexes
}

// Blob says which nodes hold a content-addressed file.
type Blob struct {
	Digest    string   `json:"digest"`
	Size      int64    `json:"size"`  // bytes
	Nodes     []string `json:"nodes"` // nodes that store the blob, sorted
	CreatedAt Time     `json:"created_at"`
	Retired   bool     `json:"retired,omitempty"` // a deployment that referenced the blob has been pruned
	Indexes
}

// RepairKind is what a repair does.
type RepairKind string

// The repairs.
const (
	RepairPlace     RepairKind = "place"      // make the node serve the project's active deployment
	RepairCleanup   RepairKind = "cleanup"    // remove a deployment's data from the node
	RepairForget    RepairKind = "forget"     // remove a deleted project's data from the node
	RepairFetchBlob RepairKind = "fetch_blob" // hold a copy of a blob
	RepairDropBlob  RepairKind = "drop_blob"  // remove a blob that nothing references
	RepairRestart   RepairKind = "restart"    // replace an unhealthy container or server
	RepairRemove    RepairKind = "remove"     // remove an orphan, which Object names as kind:id
	RepairRetire    RepairKind = "retire"     // drain and stop a superseded deployment's containers; keep its image
)

// Repair is an order to one node, outside of a deployment's phases. It is committed before the node acts, and the node
// then reports the result.
type Repair struct {
	ID         string     `json:"id"`
	Kind       RepairKind `json:"kind"`
	Node       string     `json:"node"`
	Project    string     `json:"project,omitempty"`
	Deployment string     `json:"deployment,omitempty"`
	Digest     string     `json:"digest,omitempty"`
	// Object depends on Kind. For RepairRemove it is the kind:id to remove, and for RepairPlace the part to repair. For
	// RepairFetchBlob it is ObjectDamaged if a corrupt copy is being replaced.
	Object  string    `json:"object,omitempty"`
	Reason  string    `json:"reason"`
	State   StepState `json:"state"` // pending, done or failed
	Attempt int       `json:"attempt"`
	Outcome
	Indexes
}

// Outcome holds a repair's timestamps and result message.
type Outcome struct {
	OrderedAt  Time   `json:"ordered_at"`
	FinishedAt Time   `json:"finished_at,omitzero"`
	Message    string `json:"message,omitempty"`
}

// Audit is an audit log record of one change made by a user.
type Audit struct {
	Index   uint64 `json:"index"`
	At      Time   `json:"at"`
	Actor   string `json:"actor"`
	Action  Kind   `json:"action"`
	Object  string `json:"object,omitempty"`
	Refused string `json:"refused,omitempty"` // the error code, if the change was rejected
	// Project is the affected project, or "" for the cluster; from Level6 on.
	Project string `json:"project,omitempty"`
	Caller
}

// Caller describes the origin of a change; from Level6 on.
type Caller struct {
	Token   string `json:"token,omitempty"`   // name of the token used, or "session" for a user's session
	Via     string `json:"via,omitempty"`     // ViaPage or ViaWebhook, "" for the API
	Address string `json:"address,omitempty"` // client address
	Request string `json:"request,omitempty"` // ID of the request
}

// The values of Caller.Via for changes that did not come through the API.
const (
	ViaPage    = "page"
	ViaWebhook = "webhook"
)

// Tombstone records the removal of an object, so that the mirror can apply it.
type Tombstone struct {
	Table string `json:"table"`
	Key   string `json:"key"`
	// Last is the CBOR encoding of the object's last state. It is empty once the mirror has that state.
	Last []byte `json:"-" cbor:"last,omitempty"`
	Indexes
}

// with returns the sorted set with s added, and without returns it with s removed. Neither modifies its argument.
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

// Majority returns how many of n nodes must hold a blob before it counts as stored: more than half, or all if n is less
// than 3.
func Majority(n int) int {
	if n < 3 {
		return n
	}
	return n/2 + 1
}
