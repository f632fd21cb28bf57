package fsm

import (
	"cmp"
	"maps"

	"kontiki/errs"
)

// CheckPromotion returns an error unless the deployment from can be released in another project.
func (s *State) CheckPromotion(from *Deployment, project string) error {
	switch {
	case from.Project == project:
		return invalid("from", "project %q cannot be promoted to itself", project).WithHint("to redeploy it, run: kontiki env apply %s", project)
	case IsPreviewName(from.Project):
		return invalid("from", "the preview of a pull request cannot be promoted").WithHint("merge the pull request")
	case from.IsChild() || from.OnlyDatabases() || from.Status != StatusActive && from.Status != StatusSuperseded:
		return errs.New(errs.Conflict, "deployment #%d of project %q is not an application that has been live", from.Number, from.Project).WithField("deployment").
			WithHint("choose another deployment from: kontiki deployments %s", from.Project)
	case !s.runnable(from) || from.Source.Type != SourceImage && s.Blob(from.Source.Digest) == nil:
		return errs.New(errs.Conflict, "the source of deployment #%d of project %q is no longer available", from.Number, from.Project).WithField("deployment").
			WithHint("deploy project %s again, then promote it", from.Project)
	}
	return nil
}

// takeSource makes the new deployment d a promotion of the deployment with the given ID.
func (s *State) takeSource(d *Deployment, id string) error {
	from := s.Deployment(id)
	if from == nil {
		return notFound("deployment", id)
	}
	if err := s.CheckPromotion(from, d.Project); err != nil {
		return err
	}
	if d.Source.Type != from.Source.Type || d.Preview || d.Source.Digest != "" && d.Source.Digest != from.Source.Digest {
		return errs.New(errs.BadCommand, "a promotion must have the source of deployment %s, and cannot be a preview", id)
	}
	files := maps.Clone(from.Spec.Env)
	maps.DeleteFunc(files, func(name string, _ Sealed) bool { return !IsSourceFile(name) })
	d.PromotedFrom, d.Spec.Env = id, envOver(d.Spec.Env, files)
	d.Source.Digest, d.Source.Size, d.Source.Format = from.Source.Digest, from.Source.Size, from.Source.Format
	return nil
}

// ImageSource returns the workload that ran the same source as w, if w is a promotion or a rollback that declares its
// services again. It returns nil if there is none, or if its image is no longer kept.
func (s *State) ImageSource(w *Deployment) *Deployment {
	id := cmp.Or(w.PromotedFrom, w.Reverts)
	if id == "" || w.Attached != "" {
		return nil
	}
	from := s.Workload(s.Deployment(id), w.Service)
	if from == nil || from.Artifact == nil || from.Artifact.Image == nil || !s.runnable(from) {
		return nil
	}
	return from
}

// PinnedImage returns the ImageSource of w if both name the same image in a registry. w must then run that very image,
// whatever its tag points to by now.
func (s *State) PinnedImage(w *Deployment) *Deployment {
	from := s.ImageSource(w)
	if from == nil || w.Source.Image == nil || from.Source.Image == nil || from.Source.Image.Reference != w.Source.Image.Reference {
		return nil
	}
	return from
}
