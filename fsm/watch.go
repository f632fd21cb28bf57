package fsm

import "slices"

// MetadataWatch is the key of the phase metadata that holds the digest of a source's watched files; see Spec.Watch.
const MetadataWatch = "watch_digest"

const (
	metadataSkipped  = "skipped"
	maxWatchPatterns = 100
)

func (s Spec) validateWatch() error {
	if len(s.Watch) > maxWatchPatterns || slices.ContainsFunc(s.Watch, func(p string) bool { return p == "" || len(p) > maxPath || !Printable(p) }) {
		return invalid("watch", "invalid watch patterns").WithHint("use at most %d patterns, such as apps/web/ or !*.md", maxWatchPatterns)
	}
	return nil
}

// Unaffected reports whether d can be skipped: a webhook created it, and its watched files, which have the given digest, are
// those of the live deployment. A preview that is not live yet is compared with its parent. Comparing content, rather than
// the file lists in deliveries, also works for force pushes and for lost deliveries.
func (s *State) Unaffected(d *Deployment, digest string) bool {
	if digest == "" || !d.FromWebhook() {
		return false
	}
	live := s.ActiveOf(s.Project(d.Project))
	if live != nil && live.Environment != d.Environment || s.replacesRequest(d, live) {
		return false
	}
	if live == nil {
		live = s.ActiveOf(s.Project(ParentProject(d.Project)))
	}
	return s.watchDigest(live) == digest
}

// watchDigest returns the digest of the watched files that d was built from, or "". d may be nil.
func (s *State) watchDigest(d *Deployment) string {
	for ; d != nil; d = s.Deployment(d.RollbackOf) { // a rollback or a restart builds nothing
		if digest := d.PhaseMetadata[MetadataWatch]; digest != "" {
			return digest
		}
	}
	return ""
}

// replacesRequest reports whether a deployment that a user requested after live was cancelled while it was queued, which
// happens when a push replaces it. Skipping d would then lose the request, such as one to apply new variables. live may be nil.
func (s *State) replacesRequest(d, live *Deployment) bool {
	for older := range s.DeploymentsOf(d.Project, d.Number) {
		if live != nil && older.Number <= live.Number {
			break
		}
		if older.Status == StatusCancelled && older.StartedIndex == 0 && !older.Preview && !older.FromWebhook() {
			return true
		}
	}
	return false
}

// Skipped reports whether the deployment was cancelled because it changes none of the watched files.
func (d *Deployment) Skipped() bool {
	return d.Status == StatusCancelled && d.PhaseMetadata[metadataSkipped] != ""
}

// skip cancels a deployment whose builder found it unaffected. A preview that has nothing else to run is removed, so that
// it does not count toward the limit.
func (t *tx) skip(d *Deployment) {
	d.PhaseMetadata = merge(d.PhaseMetadata, map[string]string{metadataSkipped: "true"})
	t.abort(d, StatusCancelled, eventSkipped)
	t.store(d)
	if project, number := SplitPreviewName(d.Project); number != 0 && t.state().Project(d.Project).Active == "" {
		if r, err := t.state().openPullRequest(project, number); err == nil && r.Deployment == d.ID {
			t.removePreview(project, r, PullRequestSkipped)
		}
	}
}
