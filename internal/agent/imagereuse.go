package agent

import (
	"context"
	"fmt"
	"maps"
	"strings"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/engine"
	"kontiki/internal/secret/credential"
)

// reuseBuilt reports the image that a promoted or reverted deployment was built as, if a build with spec would have the same
// inputs. It returns false if the image must be built.
func (st *step) reuseBuilt(ctx context.Context, archive Blob, spec fsm.Spec, report *fsm.StepReport) (bool, error) {
	from := st.a.cfg.Replica.State().ImageSource(st.d)
	if from == nil || from.Source.Image != nil || st.a.cfg.Apps.BuildDifference == nil {
		return false, nil
	}
	build, err := st.expandedBuild(ctx, from, from.Spec.Build)
	if err != nil {
		return false, err
	}
	why, err := st.a.cfg.Apps.BuildDifference(ctx, archive, st.d.Source.Format, build, spec.Build)
	if err != nil {
		return false, fmt.Errorf("failed to compare the build with that of deployment #%d of project %s: %w", from.Number, from.Project, err)
	}
	if why != "" {
		st.log.line("info", "building the same source again, because "+why)
		return false, nil
	}
	return true, st.reuse(ctx, from, report)
}

// expandedBuild returns build, the settings of d, with the values of the arguments that were taken from variables.
func (st *step) expandedBuild(ctx context.Context, d *fsm.Deployment, build fsm.Build) (fsm.Build, error) {
	if len(build.Args) == 0 {
		return build, nil
	}
	env, err := st.a.openEnv(ctx, d, st.log)
	_, private := d.Spec.Container.SplitEnv(env)
	build.Args = maps.Clone(build.Args)
	for name, value := range build.Args {
		build.Args[name] = fsm.ExpandPrivate(value, private)
	}
	return build, err
}

// reusePulled is like reuseBuilt for an image from a registry, whose tag may have moved.
func (st *step) reusePulled(ctx context.Context, report *fsm.StepReport) (bool, error) {
	s := st.a.cfg.Replica.State()
	if from := s.PinnedImage(st.d); from != nil {
		report.Resolved = &fsm.Resolved{ImageDigest: from.Source.Image.Digest}
		return true, st.reuse(ctx, from, report)
	}
	if from := st.liveImage(ctx, s); from != nil {
		_, digest, _ := strings.Cut(from.Artifact.Image.Reference, "@")
		report.Resolved = &fsm.Resolved{ImageDigest: digest}
		err := st.reuse(ctx, from, report)
		if errs.CodeOf(err) == errs.ImageMissing {
			return true, errs.New(errs.ImageMissing, "cannot keep the live image: %w", err).WithHint("to use the tag's current image, deploy with --pull always")
		} else if err == nil {
			report.Metadata["image_digest"] = digest
		}
		return true, err
	}
	if promoted := s.Deployment(st.d.PromotedFrom); st.d.PromotedFrom != "" && (promoted == nil || promoted.Collected) {
		return false, errs.New(errs.Conflict, "the promoted deployment has been deleted, so its image is no longer known").WithHint("promote the project again")
	}
	return false, nil
}

// liveImage returns a live workload whose image the step must use for the same tag, or nil. Otherwise the image would depend on what
// the builder has pulled before, and a database could be upgraded or downgraded by a change to one of its variables. That applies to
// a service with data, to a service that shares its tag with one that keeps its image, such as a migration, and to all services when only
// variables are applied.
func (st *step) liveImage(ctx context.Context, s *fsm.State) *fsm.Deployment {
	d, image := st.d, st.d.Source.Image
	if image.Pull == fsm.PullAlways || image.Pull == fsm.PullNever || d.Preview || d.PromotedFrom != "" {
		return nil
	}
	var found, own *fsm.Deployment
	p, owner := s.Project(d.Project), s.Owner(d)
	applies := owner.Rebuilds != "" && owner.Rebuilds == p.Active
	for _, w := range s.Workloads(s.ActiveOf(p)) {
		if !w.IsImage() || w.Source.Image == nil || w.Source.Image.Reference != image.Reference || w.Artifact.Image.Reference == "" || !grants(w, d) || w.OneShot && !applies {
			continue
		}
		if w.Service == d.Service {
			own = w
		}
		next := s.Workload(owner, w.Service)
		keeps := (applies || w.HasVolumes() || w.Spec.Exclusive()) && next != nil && next.Source.Image != nil &&
			next.Source.Image.Reference == image.Reference && next.Source.Image.Pull != fsm.PullAlways
		if keeps && w.Service == d.Service || found == nil && (keeps || owner.Includes(w)) {
			found = w
		}
	}
	if found != nil && d.Service == "" && st.operatorUpdated(ctx, image.Reference, *found.Artifact.Image) {
		return nil
	}
	if found == nil && own != nil && st.pulledEarlier(ctx, image.Reference, own) {
		return own
	}
	return found
}

// pulledEarlier reports whether this node has pulled a tag before it moved to the live image. Another node has then pulled that one,
// and using this node's image would downgrade the service.
func (st *step) pulledEarlier(ctx context.Context, reference string, w *fsm.Deployment) bool {
	live := *w.Artifact.Image
	local, now, err := st.localImage(ctx, reference)
	if err != nil || now.Tagged || live.Is(local.ID) || live.Is(local.Identity) {
		return false
	}
	if _, err := st.a.ensureImage(ctx, w, st.log); err != nil {
		return errs.Transient(err) // the step fetches it again, and is retried if that fails
	}
	was, err := st.a.cfg.Apps.Images.Provenance(ctx, live)
	return err == nil && now.Created.Before(was.Created)
}

// localImage returns the image that a tag refers to on this node.
func (st *step) localImage(ctx context.Context, reference string) (fsm.ImageRef, engine.Provenance, error) {
	images := st.a.cfg.Apps.Images
	local, err := images.Pull(ctx, fsm.Image{Reference: reference, Pull: fsm.PullNever}, credential.Credential{}, func(string, int) {})
	if err != nil {
		return local, engine.Provenance{}, err
	}
	from, err := images.Provenance(ctx, local)
	return local, from, err
}

// operatorUpdated reports whether an operator has tagged a newer image than live on this node, as docker pull does. That is a way to
// update a single container. An older image, or one that another project has pulled, is not meant for it.
func (st *step) operatorUpdated(ctx context.Context, reference string, live fsm.ImageRef) bool {
	_, now, err := st.localImage(ctx, reference)
	was, liveErr := st.a.cfg.Apps.Images.Provenance(ctx, live)
	return err == nil && liveErr == nil && now.Tagged && !now.Created.Before(was.Created)
}

// otherImages returns a warning for each service of the promotion d that names another image than the promoted one, as a variable can cause.
func otherImages(s *fsm.State, d *fsm.Deployment, services []fsm.Service) (warnings []string) {
	promoted := s.Deployment(d.PromotedFrom)
	if promoted == nil {
		return nil
	}
	for _, service := range services {
		from := s.Workload(promoted, service.Name)
		if service.Image != nil && from != nil && from.Source.Image != nil && from.Source.Image.Reference != service.Image.Reference {
			warnings = append(warnings, fmt.Sprintf("service %s runs %s, but %s runs %s; if a variable selects the image, set it in this project too",
				service.Name, service.Image.Reference, from.Project, from.Source.Image.Reference))
		}
	}
	return warnings
}

// reuse reports the image of from as the step's artifact.
func (st *step) reuse(ctx context.Context, from *fsm.Deployment, report *fsm.StepReport) (err error) {
	d := *st.d
	d.Artifact = from.Artifact
	if report.Held, err = st.a.ensureImage(ctx, &d, st.log); err != nil {
		return err
	}
	image := *from.Artifact.Image
	st.log.line("info", fmt.Sprintf("using image %s of deployment #%d of project %s", image.ID, from.Number, from.Project))
	report.Artifact, report.Metadata = from.Artifact, map[string]string{"kind": "image", "image": image.ID}
	if from.PhaseMetadata[fsm.MetadataPrivateImage] != "" || image.Reference != "" && usersOf(st.a.cfg.Replica.State(), st.d, engine.Image{ImageRef: image}).private {
		report.Metadata[fsm.MetadataPrivateImage] = "true"
	}
	return st.a.claim(ctx, st.d, image)
}
