package buildkit

import (
	"context"

	"github.com/moby/buildkit/client/llb/sourceresolver"
	"github.com/opencontainers/go-digest"

	"kontiki/internal/engine"
)

// imageGuard checks a build's access to images at the point where they are resolved. This covers all images, because
// the frontend resolves every image before using it and after expanding build arguments, whether the image is named by
// FROM, COPY --from, RUN --mount or an ONBUILD trigger.
type imageGuard struct {
	sourceresolver.ImageMetaResolver
	describe  func(ctx context.Context, name engine.ImageName, manifest, config string) (engine.Image, error)
	authorize func(ctx context.Context, name string, img engine.Image) error
}

// resolver wraps next with the build's image guard, if it has one.
func (f frontend) resolver(next sourceresolver.ImageMetaResolver) sourceresolver.ImageMetaResolver {
	if f.guard == nil {
		return next
	}
	g := *f.guard
	g.ImageMetaResolver = next
	return g
}

// ResolveImageConfig implements sourceresolver.ImageMetaResolver.
func (g imageGuard) ResolveImageConfig(ctx context.Context, name string, opt sourceresolver.Opt) (string, digest.Digest, []byte, error) {
	resolved, manifest, config, err := g.ImageMetaResolver.ResolveImageConfig(ctx, name, opt)
	if err != nil {
		return "", "", nil, err
	}
	named, err := engine.ParseImageName(resolved)
	var img engine.Image
	if err == nil {
		img, err = g.describe(ctx, named, manifest.String(), digest.FromBytes(config).String())
	}
	if err == nil {
		err = g.authorize(ctx, name, img)
	}
	if err != nil {
		return "", "", nil, accessError{err}
	}
	return resolved, manifest, config, nil
}

// accessError is a failed access check. The build fails with its code and hint.
type accessError struct{ error }

func (e accessError) Unwrap() error { return e.error }
