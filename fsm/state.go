package fsm

import (
	"strconv"
	"strings"

	"github.com/hashicorp/go-memdb"

	"kontiki/internal/base/feature"
)

// State is a consistent, immutable view of exactly the entries up to Index.
type State struct {
	Index uint64 // the last entry applied
	// LogTime is the log time at Index: the commands' timestamps, adjusted to never go back. Retention periods are
	// measured in it.
	LogTime    Time
	tombstones int          // number of tombstones in the state
	db         *memdb.MemDB // set only in published states; see Fork
	txn        *memdb.Txn
	cluster    *Cluster // cached, because every request and command reads the level and the settings; may be nil

	// before and fresh are set only inside Apply. They hold the state before the entry, and the entry's writes so far.
	before *memdb.Txn
	fresh  overlay
}

func get[T any](s *State, tbl, idx string, k any) *T {
	txn := s.txn
	if s.before != nil && idx == byID {
		if raw, ok := s.fresh.object(tbl, k); ok {
			o, _ := raw.(*T)
			return o
		}
		txn = s.before
	}
	raw, err := txn.First(tbl, idx, k)
	if err != nil {
		panic(err) // cannot happen: tables and indexes are constants of this package
	}
	o, _ := raw.(*T)
	return o
}

func walk[T any](it memdb.ResultIterator, err error) func(yield func(*T) bool) {
	if err != nil {
		panic(err) // cannot happen: tables and indexes are constants of this package
	}
	return func(yield func(*T) bool) {
		for raw := it.Next(); raw != nil; raw = it.Next() {
			if !yield(raw.(*T)) {
				return
			}
		}
	}
}

func all[T any](s *State, tbl string) func(yield func(*T) bool) {
	return walk[T](s.txn.Get(tbl, byID+"_prefix", []byte(nil)))
}

// Cluster returns the cluster object, or nil before the first command.
func (s *State) Cluster() *Cluster {
	if s.cluster != nil {
		return s.cluster
	}
	return get[Cluster](s, tableCluster, byID, "cluster")
}

// Settings returns the effective settings, or the defaults before the first command.
func (s *State) Settings() Settings {
	c := s.Cluster()
	if c == nil {
		return DefaultSettings()
	}
	settings := c.Settings.complete()
	if s.Has(feature.Alerts) {
		settings.Alerts = settings.Alerts.complete()
	}
	return settings
}

// Project returns the project with the given name, or nil.
func (s *State) Project(name string) *Project { return get[Project](s, tableProjects, byID, name) }

// ProjectByDomain returns the project that has the given custom domain, or nil.
func (s *State) ProjectByDomain(domain string) *Project {
	return get[Project](s, tableProjects, byDomain, domain)
}

// Projects iterates over the projects by name, starting after the given name ("" for all).
func (s *State) Projects(after string) func(yield func(*Project) bool) {
	from := []byte(nil)
	if after != "" {
		from = append(key(after), 0)
	}
	return walk[Project](s.txn.LowerBound(tableProjects, byID, from))
}

// Deployment returns the deployment with the given ID, or nil.
func (s *State) Deployment(id string) *Deployment {
	return get[Deployment](s, tableDeployments, byID, id)
}

// DeploymentNamed returns the project's deployment with the given ID or number, or nil.
func (s *State) DeploymentNamed(project, name string) *Deployment {
	number, err := strconv.ParseUint(name, 10, 63)
	if err != nil || ValidID(name) {
		if d := s.Deployment(name); d != nil && d.Project == project {
			return d
		}
		return nil
	}
	for d := range s.DeploymentsOf(project, number+1) {
		if d.Number == number {
			return d
		}
		break
	}
	return nil
}

// ActiveOf returns the project's active deployment, or nil.
func (s *State) ActiveOf(p *Project) *Deployment {
	if p == nil || p.Active == "" {
		return nil
	}
	return s.Deployment(p.Active)
}

// Deployments iterates over the deployments, newest ID first, starting below the given ID ("" for all).
func (s *State) Deployments(before string) func(yield func(*Deployment) bool) {
	if before == "" {
		before = strings.Repeat("\xff", 27)
	}
	seq := walk[Deployment](s.txn.ReverseLowerBound(tableDeployments, byID, []byte(before)))
	return func(yield func(*Deployment) bool) {
		for d := range seq {
			if d.ID != before && !yield(d) {
				return
			}
		}
	}
}

// DeploymentsOf iterates over a project's deployments, highest number first, starting below the given number (0 for
// all).
func (s *State) DeploymentsOf(project string, before uint64) func(yield func(*Deployment) bool) {
	seq := walk[Deployment](s.txn.ReverseLowerBound(tableDeployments, byProject, ordered(key(project), before-1)))
	return func(yield func(*Deployment) bool) {
		for d := range seq {
			if d.Project != project || !yield(d) {
				return
			}
		}
	}
}

// DeploymentsIn iterates over the deployments with a status, oldest first. It supports queued, running, active and
// preview, and omits collected previews.
func (s *State) DeploymentsIn(status Status) func(yield func(*Deployment) bool) {
	return walk[Deployment](s.txn.Get(tableDeployments, byStatus+"_prefix", key(string(status))))
}

// OnDemand iterates over the superseded deployments that run on demand, oldest first.
func (s *State) OnDemand() func(yield func(*Deployment) bool) {
	return walk[Deployment](s.txn.Get(tableDeployments, byStatus+"_prefix", key(onDemand)))
}

// OwnHostOnly iterates over the deployments that serve only their own host: retained previews, then on-demand
// deployments.
func (s *State) OwnHostOnly() func(yield func(*Deployment) bool) {
	return func(yield func(*Deployment) bool) {
		for d := range s.DeploymentsIn(StatusPreview) {
			if !yield(d) {
				return
			}
		}
		for d := range s.OnDemand() {
			if !yield(d) {
				return
			}
		}
	}
}

// DeploymentsSince iterates over the deployments modified after index, in order of modification.
func (s *State) DeploymentsSince(index uint64) func(yield func(*Deployment) bool) {
	return walk[Deployment](s.txn.LowerBound(tableDeployments, byModify, ordered(nil, index+1)))
}

// Node returns the node with the given ID, or nil.
func (s *State) Node(id string) *Node { return get[Node](s, tableNodes, byID, id) }

// Nodes iterates over the nodes by ID.
func (s *State) Nodes() func(yield func(*Node) bool) { return all[Node](s, tableNodes) }

// Removed reports whether a node of that ID was removed.
func (s *State) Removed(id string) bool { return get[RemovedNode](s, tableRemoved, byID, id) != nil }

// RemovedNodes iterates over the removed nodes by ID.
func (s *State) RemovedNodes() func(yield func(*RemovedNode) bool) {
	return all[RemovedNode](s, tableRemoved)
}

// TokenByHash returns the API token whose secret has the given SHA-256, or nil.
func (s *State) TokenByHash(hash []byte) *Token {
	if len(hash) == 0 {
		return nil // memdb treats an empty key as matching everything
	}
	return get[Token](s, tableTokens, byHash, hash)
}

// Token returns the API token with the given ID, or nil.
func (s *State) Token(id string) *Token { return get[Token](s, tableTokens, byID, id) }

// Tokens iterates over the API tokens by ID.
func (s *State) Tokens() func(yield func(*Token) bool) { return all[Token](s, tableTokens) }

// Blob returns the record of the blob with the given digest, or nil.
func (s *State) Blob(digest string) *Blob { return get[Blob](s, tableBlobs, byID, digest) }

// Blobs iterates over the known blobs by digest.
func (s *State) Blobs() func(yield func(*Blob) bool) { return all[Blob](s, tableBlobs) }

// Repair returns the repair with the given ID, or nil.
func (s *State) Repair(id string) *Repair { return get[Repair](s, tableRepairs, byID, id) }

// Repairs iterates over all repairs by ID.
func (s *State) Repairs() func(yield func(*Repair) bool) { return all[Repair](s, tableRepairs) }

// PendingRepairs iterates over a node's pending repairs, oldest first.
func (s *State) PendingRepairs(node string) func(yield func(*Repair) bool) {
	return walk[Repair](s.txn.Get(tableRepairs, byNode+"_prefix", key(node)))
}

// JoinToken returns the join token with the given ID, or nil.
func (s *State) JoinToken(id string) *JoinToken { return get[JoinToken](s, tableJoinTokens, byID, id) }

// JoinTokens iterates over the join tokens, including used and expired ones.
func (s *State) JoinTokens() func(yield func(*JoinToken) bool) {
	return all[JoinToken](s, tableJoinTokens)
}

// Credential returns the credential with the given name, or nil.
func (s *State) Credential(name string) *Credential {
	return get[Credential](s, tableCredentials, byID, name)
}

// Credentials iterates over the credentials by name.
func (s *State) Credentials() func(yield func(*Credential) bool) {
	return all[Credential](s, tableCredentials)
}
