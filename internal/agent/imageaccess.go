package agent

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/engine"
	"kontiki/internal/secret/credential"
)

// imageUsers summarizes the deployments of one image in the state.
type imageUsers struct {
	own        bool     // the requesting project has deployed the image
	built      bool     // the image was built for a project
	private    bool     // the image was built for a project or pulled with a credential
	shared     bool     // a project has deployed the image without a credential
	references []string // each repository@digest that the image was pulled by
	registries []string // registries in which the image is private
}

// grants reports whether a deployment of an image makes it available to the deployment by. A pull request's preview is given
// its project's database images, which only its databases may use.
func grants(d, by *fsm.Deployment) bool {
	return d.Project == by.Project && (d.Attached == "" || by.Attached != "" || !fsm.IsPreviewName(d.Project))
}

func usersOf(s *fsm.State, by *fsm.Deployment, img engine.Image) (u imageUsers) {
	names := append([]string{img.ID, img.Identity, img.Reference}, img.Names...)
	for d := range s.Deployments("") {
		if d.Artifact == nil || d.Artifact.Image == nil || !slices.ContainsFunc(names, d.Artifact.Image.Is) {
			continue
		}
		built, private := d.Source.Image == nil, d.HasPrivateImage()
		u.own = u.own || grants(d, by)
		u.built = u.built || built
		u.private = u.private || private
		// Ignore rollbacks, because below level 9 they do not inherit the metadata that marks an image as private.
		u.shared = u.shared || !private && d.RollbackOf == ""
		if ref := d.Artifact.Image.Reference; ref != "" {
			u.references = append(u.references, ref)
			if private {
				u.registries = append(u.registries, registryOf(ref))
			}
		}
	}
	if img.BuiltFor != "" {
		u.own = u.own || img.BuiltFor == by.Project && !s.PredatesProject(by.Project, img.BuiltBy)
		u.built, u.private = true, true
	}
	return u
}

// authorizeImage is the access rule for images. It applies to the image that a name resolved to, so the spelling of the name does
// not matter. A project may use its own images, images that an operator put on an engine, and images that it could pull itself with
// the credential c. For any other image it returns errs.Policy, or errs.Unavailable if the registry that must confirm
// access is unreachable.
func (st *step) authorizeImage(ctx context.Context, name string, img engine.Image, c credential.Credential) error {
	s, project := st.a.cfg.Replica.State(), st.d.Project
	u := usersOf(s, st.d, img)
	if u.own || !u.built && (!img.Managed || img.Tagged && !u.private) {
		return nil
	}
	sources := []string{img.Reference}
	if img.Reference == "" {
		sources = slices.Compact(slices.Sorted(slices.Values(slices.Concat(img.Digests, u.references))))
	}
	// The deployments that mark the image as private may have been pruned, so check the stored credentials too.
	closed := deniedRegistries(s, project)
	public := !u.private && (u.shared || img.Resolved)
	if public && !slices.ContainsFunc(sources, func(ref string) bool { return slices.Contains(closed, registryOf(ref)) }) {
		return nil
	}
	unreachable := false
	for _, ref := range sources {
		if !u.registryProvesAccess(registryOf(ref), c) {
			continue
		}
		_, err := st.a.cfg.Apps.Images.CheckRegistry(ctx, ref, c)
		if err == nil {
			return nil
		}
		if ctx.Err() != nil {
			return fmt.Errorf("failed to check access to the image %s: %w", name, ctx.Err())
		}
		unreachable = unreachable || isUnreachable(err) // the error is not reported: it may name another project's repository
	}
	switch {
	case !unreachable:
		return errs.New(errs.Policy, "project %q is not allowed to use the image %s: it belongs to another project or requires a registry credential", project, name).
			WithHint("build the image in this project, or provide a registry credential. " +
				"To deploy the image, pass --credential and --pull always. To use it as a base image, set build.credential")
	case public || !u.private && img.BuildOnly && len(closed) == 0:
		return nil
	}
	return errs.New(errs.Unavailable, "cannot verify that project %q may use the image %s: its registry cannot be reached", project, name).
		WithHint("check that this node can reach the registry, then deploy again")
}

// registryProvesAccess reports whether a successful response from the registry proves that the project may use the
// image. Not every registry can be trusted: the engine skips the download of content that it already has, so a user's
// own registry could claim to have any private image without ever sending it. A registry with a stored credential is
// trusted, because only an operator can store a credential.
func (u imageUsers) registryProvesAccess(registry string, c credential.Credential) bool {
	return !u.private || c.IsFor(registry) || !u.built && (registry == credential.DockerHub || slices.Contains(u.registries, registry))
}

// deniedRegistries returns the hosts of the stored registry credentials that the project is not allowed to use.
func deniedRegistries(s *fsm.State, project string) (hosts []string) {
	for c := range s.Credentials() {
		if c.Kind == fsm.CredentialRegistry && (!c.Serves(project) || fsm.IsPreviewName(project)) {
			hosts = append(hosts, credential.RegistryHost(c.Server))
		}
	}
	return hosts
}

// restricted reports whether the access rule applies to the step's deployment.
func (st *step) restricted() bool { return !st.a.cfg.Replica.State().ClusterWide(st.d) }

// authorizeLocal applies the access rule to the deployment's image on this node's engine.
func (st *step) authorizeLocal(ctx context.Context, ref fsm.ImageRef, c credential.Credential) error {
	if !st.restricted() {
		return nil
	}
	from, err := st.a.cfg.Apps.Images.Provenance(ctx, ref)
	if err != nil {
		return fmt.Errorf("failed to check access to the image %s: %w", st.d.Source.Image.Reference, err)
	}
	return st.authorizeImage(ctx, st.d.Source.Image.Reference, engine.Image{ImageRef: ref, Provenance: from}, c)
}

// registryOf returns the registry of a normalized reference.
func registryOf(reference string) string {
	host, _, _ := strings.Cut(reference, "/")
	return credential.RegistryHost(host)
}
