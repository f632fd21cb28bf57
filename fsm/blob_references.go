package fsm

import "slices"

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

// ContentBlobs returns the digests of the blobs that a node needs to run a built deployment, which do not include its source.
func (d *Deployment) ContentBlobs() []string {
	if d.Artifact == nil {
		return nil
	}
	return slices.DeleteFunc(d.digests()[1:], func(digest string) bool { return digest == "" })
}

// LostContent returns those of d's ContentBlobs that no node has, except an image that a registry provides. d may be nil.
func (s *State) LostContent(d *Deployment) []string {
	if d == nil {
		return nil
	}
	return slices.DeleteFunc(d.ContentBlobs(), func(digest string) bool { return s.Blob(digest) != nil || d.InRegistry(digest) })
}

// InRegistry reports whether one of d's ContentBlobs is an image that a registry also provides.
func (d *Deployment) InRegistry(digest string) bool {
	return digest == d.Artifact.Content && d.Artifact.Image != nil && d.Artifact.Image.Reference != ""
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
