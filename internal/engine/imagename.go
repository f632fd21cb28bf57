package engine

import (
	"regexp"
	"strings"

	"github.com/distribution/reference"

	"kontiki/errs"
)

var (
	imageID = regexp.MustCompile(`^sha256:[0-9a-f]{64}$`)
	bareID  = regexp.MustCompile(`^[0-9a-f]{64}$`)
	shortID = regexp.MustCompile(`^(sha256:)?[0-9a-f]{12,63}$`)
)

// IsImageID reports whether a reference is a full image ID: sha256:<64 hex digits>.
func IsImageID(ref string) bool { return imageID.MatchString(ref) }

// NormalizeImage returns the full form of an image reference, such as docker.io/library/nginx:latest for nginx. A
// reference with a digest keeps its tag, if any. An ID becomes sha256:<64 hex digits>. A short ID is treated as a name,
// because only an engine can tell a short ID from a name. Anything else is errs.Invalid.
func NormalizeImage(ref string) (string, error) {
	if bareID.MatchString(ref) {
		ref = "sha256:" + ref
	}
	if IsImageID(ref) {
		return ref, nil
	}
	name, err := ParseImageName(ref)
	if err != nil {
		return "", err
	}
	return name.String(), nil
}

// ImageName is a fully qualified image name, such as docker.io/library/nginx:1.27.
type ImageName struct{ named reference.Named }

// ParseImageName parses an image name and adds :latest if it has neither tag nor digest. A malformed name is
// errs.Invalid.
func ParseImageName(ref string) (ImageName, error) {
	named, err := reference.ParseNormalizedNamed(ref)
	if err == nil {
		return ImageName{reference.TagNameOnly(named)}, nil
	}
	hint := "use a name such as nginx:1.27 or registry.example.com/team/app:2.0"
	if repository, _, _ := strings.Cut(ref, "@"); repository != strings.ToLower(repository) {
		hint = "the repository name must be in lower case"
	}
	return ImageName{}, errs.New(errs.Invalid, "%q is not a valid image name: %w", errs.Clip(ref), err).WithField("image.reference").WithHint("%s", hint)
}

func (n ImageName) String() string { return n.named.String() }

// Registry returns the registry's host, such as docker.io.
func (n ImageName) Registry() string { return reference.Domain(n.named) }

// Repository returns the name without tag and digest, such as docker.io/library/nginx.
func (n ImageName) Repository() string { return n.named.Name() }

// Digest returns the digest, or "" if there is none.
func (n ImageName) Digest() string {
	if exact, ok := n.named.(reference.Digested); ok {
		return exact.Digest().String()
	}
	return ""
}

// ShortID returns the name as a short image ID, or "" if it cannot be one.
func (n ImageName) ShortID() string {
	if text := strings.TrimSuffix(reference.FamiliarString(n.named), ":latest"); shortID.MatchString(text) {
		return text
	}
	return ""
}
