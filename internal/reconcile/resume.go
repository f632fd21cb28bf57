package reconcile

import (
	"fmt"

	"kontiki/errs"
	"kontiki/fsm"
)

// lacking says why nobody can go on with a running deployment: what it is made of is known to be nowhere any more. Where
// somebody may still have it the participants find out, and say so.
func (p *planner) lacking(d *fsm.Deployment) *fsm.Failure {
	what, gone := "", ""
	switch a := d.Artifact; {
	case d.RoleIn(d.Phase) == fsm.RoleBuilder:
		what, gone = "source", p.nowhere(d.Source.Digest)
	case a == nil:
	case a.Kind != fsm.ArtifactImage:
		if what, gone = "artifact", p.nowhere(a.Content); gone == "" {
			gone = p.nowhere(a.Manifest)
		}
	case a.Image != nil && a.Image.Reference == "": // no registry has it
		what, gone = "image", p.nowhere(a.Content)
	}
	if gone == "" {
		return nil
	}
	return &fsm.Failure{Phase: d.Phase, Code: errs.BlobMissing, Message: fmt.Sprintf("its %s is lost: no node has the blob %s", what, gone),
		Hint: "deploy it again"}
}

// nowhere gives the digest back when no member has the blob.
func (p *planner) nowhere(digest string) string {
	if digest == "" {
		return ""
	}
	if b := p.s.Blob(digest); b != nil {
		for _, n := range b.Nodes {
			if p.node(n) != nil {
				return ""
			}
		}
	}
	return digest
}
