package images

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/image"
	"github.com/docker/docker/api/types/registry"
	"github.com/opencontainers/go-digest"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/fault"
	"kontiki/internal/base/watchdog"
	"kontiki/internal/engine"
	"kontiki/internal/engine/docker/daemon"
	"kontiki/internal/secret/credential"
)

// Pull pulls the image according to its pull policy and reports its progress. It resolves a tag to a digest and pulls
// by digest, so that the machine's own tags do not change. An unavailable image is errs.ImageMissing, which wraps
// errs.Unavailable if the registry is unreachable and a retry may help.
func (st *Store) Pull(ctx context.Context, src fsm.Image, auth credential.Credential, progress engine.ProgressFunc) (fsm.ImageRef, error) {
	if engine.IsImageID(src.Reference) {
		return st.FindImage(ctx, src.Reference)
	}
	named, err := engine.ParseImageName(src.Reference)
	if err != nil {
		return fsm.ImageRef{}, err
	}
	if src.Pull != fsm.PullAlways {
		img, err := st.findImage(ctx, named.String())
		if err == nil {
			progress("using the local image "+named.String(), 100)
			return refTo(img, byDigest(img, named))
		}
		if errs.CodeOf(err) != errs.ImageMissing || src.Pull == fsm.PullNever {
			return fsm.ImageRef{}, err
		}
	}
	shown, err := encodeAuth(auth, named, progress)
	if err != nil {
		return fsm.ImageRef{}, err
	}
	found := resolved{Digest: digest.Digest(named.Digest())}
	if found.Digest == "" {
		if err := fault.Point("docker.resolve.before"); err != nil {
			return fsm.ImageRef{}, err
		}
		if found.Digest = st.unchangedDigest(ctx, named, auth); found.Digest == "" {
			found, err = st.queryRegistry(ctx, named, shown)
		}
		if err != nil {
			return fsm.ImageRef{}, err
		}
	}
	exact := named.Repository() + "@" + found.Digest.String()
	p := daemon.Part{Role: daemon.RolePull, Deployment: exact}
	unlock, err := st.Lock(ctx, p) // serialize pulls of the same image, because they use the same marker file
	if err != nil {
		return fsm.ImageRef{}, err
	}
	defer unlock()
	img, err := st.InspectImage(ctx, exact)
	switch {
	case cerrdefs.IsNotFound(err) || err == nil && st.pullMarker(exact).open():
		img, err = st.pull(ctx, named, exact, shown, progress)
	case err == nil:
		progress(fmt.Sprintf("image %s is up to date (%s)", named, exact), 100)
		if old, failed := st.InspectImage(ctx, st.PulledTag(named)); failed != nil {
			err = daemon.IgnoreNotFound(failed)
		} else if old.ID != img.ID { // it was fetched by its digest
			err = st.tagImage(ctx, img.ID, st.PulledTag(named))
		}
	}
	if err != nil {
		return fsm.ImageRef{}, err
	}
	ref, err := refTo(img, exact)
	ref.Platforms = found.platforms
	return ref, err
}

// refTo returns the cluster's reference to an image. exact is its registry digest. If exact is "", the image is
// available only for this engine's platform.
func refTo(img image.InspectResponse, exact string) (fsm.ImageRef, error) {
	if err := checkReadable(img); err != nil {
		return fsm.ImageRef{}, err
	}
	same, err := identityOf(img)
	ref := fsm.ImageRef{ID: img.ID, Reference: exact, Bytes: img.Size, Identity: same}
	if platform := daemon.PlatformOf(img.Os, img.Architecture); exact == "" && platform != "" {
		ref.Platforms = []string{platform}
	}
	if img.Config != nil {
		for _, variable := range img.Config.Env {
			if major, found := strings.CutPrefix(variable, "PG_MAJOR="); found && len(major) <= 3 && strings.Trim(major, "0123456789.") == "" {
				ref.PostgresMajor, ref.PostgresDistribution = major, postgresDistribution(img.Config.Env)
			}
		}
	}
	return ref, err
}

// debianPackage matches the version of PostgreSQL's Debian package, such as 16.4-1.pgdg120+2 or 16.10-1.pgdg13+1.
var debianPackage = regexp.MustCompile(`^PG_VERSION=.*\.pgdg(\d\d)`)

// postgresDistribution returns fsm.ImageRef.PostgresDistribution for the variables of an official PostgreSQL image.
func postgresDistribution(env []string) string {
	for _, variable := range env {
		if m := debianPackage.FindStringSubmatch(variable); m != nil {
			return cmp.Or(map[string]string{"10": "buster", "11": "bullseye", "12": "bookworm", "13": "trixie", "14": "forky"}[m[1]], "Debian "+m[1])
		}
		if strings.HasPrefix(variable, "PG_SHA256=") { // only the Alpine variant is built from source
			return "alpine"
		}
	}
	return ""
}

// encodeAuth returns the encoded credential for the image's registry, or "" if the credential is for another registry.
func encodeAuth(auth credential.Credential, named engine.ImageName, progress func(string, int)) (string, error) {
	if auth == (credential.Credential{}) {
		return "", nil
	}
	at := named.Registry()
	if !auth.IsFor(at) {
		progress(fmt.Sprintf("ignoring the credential for registry %s, because the image is on registry %s", auth.Server, at), -1)
		return "", nil
	}
	text, err := registry.EncodeAuthConfig(registry.AuthConfig{Username: auth.Username, Password: auth.Secret, ServerAddress: at})
	if err != nil {
		return "", fmt.Errorf("failed to encode the credential: %w", err)
	}
	return text, nil
}

// resolved is the result of a registry lookup.
type resolved struct {
	digest.Digest
	platforms []string // nil if unknown
}

// queryRegistry looks up a tag or digest in the registry.
func (st *Store) queryRegistry(ctx context.Context, named engine.ImageName, shown string) (resolved, error) {
	var found registry.DistributionInspect
	err := daemon.CallWithin(ctx, st.Limits.Registry, "query the registry for "+named.String(), func(ctx context.Context) (err error) {
		found, err = st.API.DistributionInspect(ctx, named.String(), shown)
		return err
	})
	if err != nil {
		return resolved{}, registryError(named, err)
	}
	r := resolved{Digest: found.Descriptor.Digest}
	for _, p := range found.Platforms {
		if name := daemon.PlatformOf(p.OS, p.Architecture); name != "" && !slices.Contains(r.platforms, name) {
			r.platforms = append(r.platforms, name)
		}
	}
	return r, nil
}

// CheckRegistry checks that the registry has the image, without pulling it, and returns the same errors as Pull.
// platforms lists the platforms that it is available for, and is nil if they are unknown.
func (st *Store) CheckRegistry(ctx context.Context, image string, auth credential.Credential) (platforms []string, err error) {
	named, err := engine.ParseImageName(image)
	if err != nil {
		return nil, err
	}
	shown, err := encodeAuth(auth, named, func(string, int) {})
	if err != nil {
		return nil, err
	}
	found, err := st.queryRegistry(ctx, named, shown)
	return found.platforms, err
}

// pull pulls the image by digest.
func (st *Store) pull(ctx context.Context, named engine.ImageName, exact, shown string, progress func(string, int)) (img image.InspectResponse, err error) {
	before, err := st.imageIDs(ctx)
	if err != nil {
		return img, err
	}
	intent := st.pullMarker(exact)
	if before, err = intent.begin(before); err != nil {
		return img, err
	}
	if err := fault.Point("docker.pull.before"); err != nil {
		return img, err
	}
	err = st.Transfer(ctx, "pull "+exact, 0, func(ctx context.Context, dog *watchdog.Watchdog) error {
		r, err := st.API.ImagePull(ctx, exact, image.PullOptions{RegistryAuth: shown})
		if err != nil {
			return err
		}
		defer r.Close()
		return daemon.ReadMessages(dog.Reader(r), (&pullProgress{progress: progress}).message)
	})
	if err != nil { // the engine may still finish the pull, so the marker is kept for a while; see CleanUpPulls
		return img, errors.Join(registryError(named, err), intent.touch())
	}
	st.Flush(ctx)
	if err := fault.Point("docker.pull.after"); err != nil {
		return img, err
	}
	// Ignore cancellation from here on, because an image that is left untagged could never be cleaned up. Each call
	// still has its own timeout.
	ctx = context.WithoutCancel(ctx)
	img, err = st.InspectImage(ctx, exact)
	if err != nil {
		return img, err
	}
	if !slices.Contains(before, img.ID) {
		if err := st.tagImage(ctx, img.ID, st.OwnTag(img.ID)); err != nil {
			return img, err
		}
	}
	if err := st.tagImage(ctx, img.ID, st.PulledTag(named)); err != nil {
		return img, err
	}
	return img, intent.end()
}

// registryError classifies a registry error: rate limited, access denied, unreachable or not found.
func registryError(named engine.ImageName, err error) error {
	at := named.Registry()
	if c := errs.CodeOf(err); c == errs.DiskFull {
		return err
	}
	text := strings.ToLower(err.Error())
	has := func(parts ...string) bool {
		return slices.ContainsFunc(parts, func(part string) bool { return strings.Contains(text, part) })
	}
	switch {
	case engine.IsRateLimit(text):
		return errs.New(errs.ImageMissing, "the registry %s is rate limiting pulls: %w", at, errs.New(errs.Unavailable, "%w", err)).
			WithHint("wait for the limit to reset, or authenticate to get a higher limit: store a credential for %s and deploy with --credential", at)
	case cerrdefs.IsUnauthorized(err) || cerrdefs.IsPermissionDenied(err) ||
		has("unauthorized", "denied", "authentication required", "no basic auth", "incorrect username or password", "forbidden"):
		return errs.New(errs.ImageMissing, "the registry %s denied access to %s: %w", at, named, err).
			WithHint("check the image name. If the image is private, store a credential for %s and deploy with that credential", at)
	case engine.IsRegistryOutage(text) || has("dial tcp", "no such host", "connection refused", "tls handshake", "network is unreachable",
		"no route to host", "deadline exceeded", "request canceled", "unexpected eof", "no answer within", "certificate", "server gave http response"):
		return errs.New(errs.ImageMissing, "the registry %s cannot be reached: %w", at,
			errs.New(errs.Unavailable, "%w", err)).WithHint("check that this machine can reach %s, then deploy again", at)
	case cerrdefs.IsNotFound(err) || has("manifest unknown", "blob unknown", "unknown blob", "not found", "name unknown", "does not exist"):
		return errs.New(errs.ImageMissing, "the registry %s does not have %s: %w", at, named, err).
			WithHint("check the name and the tag")
	}
	return err
}
