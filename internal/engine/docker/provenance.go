package docker

import (
	"context"
	"regexp"
	"slices"
	"strings"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/image"

	"kontiki/fsm"
	"kontiki/internal/engine"
)

// clusterTag matches the tags that any cluster on the engine creates, and captures their kind: see imagename.go.
var clusterTag = regexp.MustCompile(`^kontiki/(app|pulled|own)-[0-9a-z]{1,6}[-:]`)

// Provenance implements engine.Images. It reads only tags and labels that earlier Kontiki versions also wrote.
func (e *Engine) Provenance(ctx context.Context, ref fsm.ImageRef) (engine.Provenance, error) {
	img, err := e.requireImage(ctx, ref)
	if err != nil {
		return engine.Provenance{}, err
	}
	return e.provenance(ctx, img)
}

func (e *Engine) provenance(ctx context.Context, img image.InspectResponse) (p engine.Provenance, err error) {
	// Tag the image first if it comes from an unfinished pull. Without a Kontiki tag, an image that another project is
	// still pulling would be mistaken for an operator's image.
	if err := e.endPulls(ctx, img); err != nil {
		return p, err
	}
	if img, err = e.inspectImage(ctx, img.ID); err != nil {
		return p, err
	}
	if p.Names, err = e.imageAliases(img); err != nil {
		return p, err
	}
	for _, d := range img.RepoDigests {
		if named, err := engine.ParseImageName(d); err == nil {
			p.Digests = append(p.Digests, named.String())
		}
	}
	var kinds []string
	for _, tag := range img.RepoTags {
		if match := clusterTag.FindStringSubmatch(tag); match != nil {
			kinds = append(kinds, match[1])
		} else {
			p.Tagged = true
		}
	}
	p.Managed = slices.Contains(kinds, "own")
	if img.Config == nil || img.Config.Labels[labelBuild] == "" {
		return p, nil
	}
	built, err := e.fromBuild(ctx, img.ID, img.Config.Labels)
	if err != nil || !built {
		return p, err
	}
	if mark := img.Config.Labels[labelBuild]; strings.HasPrefix(mark, e.cfg.ClusterID+"/") {
		p.BuiltFor, p.BuiltBy = mark[strings.LastIndex(mark, "/")+1:], img.Config.Labels[labelDeployment]
	}
	// An image with an "app" tag is managed too, because another cluster on this engine may have built it.
	p.Managed = p.Managed || p.BuiltFor != "" || slices.Contains(kinds, "app")
	return p, nil
}

// baseImage describes the image that BuildKit resolved a name to. digest is the image's manifest digest, or "" if
// BuildKit found the name in the classic image store; configDigest is the image's ID in that store.
func (e *Engine) baseImage(ctx context.Context, named engine.ImageName, digest, configDigest string) (base engine.Image, err error) {
	if digest != "" {
		base.Reference = named.Repository() + "@" + digest
	}
	for _, name := range []string{configDigest, digest, named.String()} {
		if name == "" {
			continue
		}
		img, err := e.inspectImage(ctx, name)
		if cerrdefs.IsNotFound(err) {
			continue
		}
		if err == nil {
			base.ID = img.ID
			base.Provenance, err = e.provenance(ctx, img)
		}
		if clusterTag.MatchString(strings.TrimPrefix(named.String(), "docker.io/")) {
			base.Reference = "" // a local tag, which no registry has
		}
		return base, err
	}
	base.ID = configDigest
	base.Provenance = engine.Provenance{Names: []string{digest}, Managed: true, BuildOnly: true, Resolved: digest != "" && named.Digest() == ""}
	return base, nil
}
