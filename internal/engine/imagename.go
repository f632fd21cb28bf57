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

// IsImageID reports whether a reference is an image's ID in full: sha256:<64 hex digits>.
func IsImageID(ref string) bool { return imageID.MatchString(ref) }

// NormalizeImage gives the full form of an image's reference, such as docker.io/library/nginx:latest for nginx. With a digest it
// keeps the tag, if there is one. An ID becomes sha256:<64 hex digits>. The beginning of an ID looks like a name, and only an engine
// can tell. Anything else is errs.Invalid.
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

// ImageName is the name of an image in full, such as docker.io/library/nginx:1.27.
type ImageName struct{ named reference.Named }

// ParseImageName reads an image's name and adds :latest when it has neither tag nor digest: errs.Invalid.
func ParseImageName(ref string) (ImageName, error) {
	named, err := reference.ParseNormalizedNamed(ref)
	if err == nil {
		return ImageName{reference.TagNameOnly(named)}, nil
	}
	hint := "write it like nginx:1.27 or registry.example.com/team/app:2.0"
	if repository, _, _ := strings.Cut(ref, "@"); repository != strings.ToLower(repository) {
		hint = "write the repository's name in lower case"
	}
	return ImageName{}, errs.New(errs.Invalid, "%q is not a valid image name: %w", errs.Clip(ref), err).WithField("image.reference").WithHint("%s", hint)
}

func (n ImageName) String() string { return n.named.String() }

// Registry gives the host, such as docker.io.
func (n ImageName) Registry() string { return reference.Domain(n.named) }

// Repository gives the name without tag and digest, such as docker.io/library/nginx.
func (n ImageName) Repository() string { return n.named.Name() }

// Digest gives the digest, "" without one.
func (n ImageName) Digest() string {
	if exact, ok := n.named.(reference.Digested); ok {
		return exact.Digest().String()
	}
	return ""
}

// ShortID gives the name as the beginning of an image's ID, "" when it cannot be one.
func (n ImageName) ShortID() string {
	if text := strings.TrimSuffix(reference.FamiliarString(n.named), ":latest"); shortID.MatchString(text) {
		return text
	}
	return ""
}
