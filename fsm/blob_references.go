package fsm

// retireBlobs marks the blobs of a pruned deployment as retired. The later removal of those blobs then counts as routine garbage
// collection, and not as a sign that the state has lost data.
func (t *tx) retireBlobs(d *Deployment) {
	for _, digest := range d.digests() {
		if b := t.state().Blob(digest); b != nil && !b.Retired {
			c := *b
			c.Retired = true
			put(t, tableBlobs, &c, &c.Indexes)
		}
	}
}

func (d *Deployment) digests() []string {
	all := []string{d.Source.Digest}
	if d.Artifact != nil {
		all = append(all, d.Artifact.Content, d.Artifact.Manifest)
	}
	if c := d.Spec.Container.Compose; c != nil && c.Files != "" {
		all = append(all, c.Files)
	}
	return all
}

// Remembered returns the set of known blob digests: those that a deployment of any status references, and those that a
// pruned deployment referenced.
func (s *State) Remembered() map[string]bool {
	known := map[string]bool{}
	for d := range s.Deployments("") {
		for _, digest := range d.digests() {
			known[digest] = true
		}
	}
	for b := range s.Blobs() {
		if b.Retired {
			known[b.Digest] = true
		}
	}
	return known
}
