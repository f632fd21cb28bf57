package fsm

import (
	"path"
	"regexp"
	"slices"
	"strings"

	"kontiki/errs"
)

// ImageVolumes sets what happens to the data at an image's VOLUME paths when a container is replaced.
type ImageVolumes string

// The values of ImageVolumes. By default the data is kept for a single replica, and is fresh for several replicas and
// for previews.
const (
	ImageVolumesKeep  ImageVolumes = "keep"  // kept in a volume of the project
	ImageVolumesFresh ImageVolumes = "fresh" // each container starts with the image's contents
)

// Declares holds what an image declares about its containers' data.
type Declares struct {
	Volumes []string `json:"volumes,omitempty"` // the image's VOLUME paths, sorted
}

// maxDeclared is the maximum number of VOLUME paths recorded per image.
const maxDeclared = 256

// Declared returns the record for an image with the given VOLUME paths. Paths at which Kontiki cannot mount a volume
// are left to the Docker engine.
func Declared(volumes []string) *Declares {
	var out []string
	for _, p := range volumes {
		if p = path.Clean(p); mountable(p) {
			out = append(out, p)
		}
	}
	slices.Sort(out)
	return &Declares{Volumes: slices.Compact(out)}
}

func (d *Declares) check() error {
	if d == nil {
		return nil
	}
	if len(d.Volumes) > maxDeclared {
		return errs.New(errs.BadCommand, "the image declares too many volumes: %d", len(d.Volumes))
	}
	for i, p := range d.Volumes {
		if !mountable(p) || i > 0 && d.Volumes[i-1] >= p {
			return errs.New(errs.BadCommand, "invalid image volume paths %q", clip(strings.Join(d.Volumes, " ")))
		}
	}
	return nil
}

// imageVolume is the name prefix of volumes for an image's VOLUME paths. User-chosen names cannot contain a dot.
const imageVolume = "image."

var plainPath = regexp.MustCompile(`^(/[a-z0-9]+)+$`)

// imageVolumeAt returns the volume for the VOLUME path at of a service. service is "" for a deployment without services. The
// volume's name is stable across deployments and unique to the service and the path.
func imageVolumeAt(service, at string) Volume {
	words := strings.FieldsFunc(strings.ToLower(service+at), func(r rune) bool { return (r < 'a' || r > 'z') && (r < '0' || r > '9') })
	name := imageVolume + strings.Join(words, "-")
	if !plainPath.MatchString(service+at) || len(name) > 63 {
		name = hashedName(name, service+at)
	}
	return Volume{Name: name, Path: at}
}

// OfImage reports whether the volume was generated for a VOLUME of the image, rather than declared by the project.
func (v Volume) OfImage() bool { return strings.HasPrefix(v.Name, imageVolume) }

// ImageData returns the volumes that were generated for the image's VOLUME paths.
func (c Container) ImageData() []Volume {
	return slices.DeleteFunc(slices.Clone(c.Volumes), func(v Volume) bool { return !v.OfImage() })
}

// UnmountedImageData returns the VOLUME paths of a single container whose volumes the project has, but does not mount because of
// its replicas or image_volumes. p may be nil.
func (s *State) UnmountedImageData(p *Project) (paths []string) {
	if !slices.ContainsFunc(s.ActiveWorkloads(p), func(w *Deployment) bool { return w.Service == "" && !w.KeepsImageData() }) {
		return nil
	}
	for _, r := range s.Volumes(p) {
		if r.Missing == "" && imageVolumeAt("", r.Path).Name == r.Name && !slices.ContainsFunc(s.ActiveWorkloads(p), func(w *Deployment) bool { return w.mounts(r.Name) }) {
			paths = with(paths, r.Path)
		}
	}
	return paths
}

// KeepsImageData reports whether data at the image's VOLUME paths, if it has any, outlives the containers.
func (d *Deployment) KeepsImageData() bool {
	one := d.Spec.Replicas == 1 || d.Spec.Replicas == ReplicasAuto
	return one && (d.Service != "" || d.Scale <= 1) && !d.Preview && !d.OneShot && d.Spec.Container.ImageVolumes != ImageVolumesFresh
}

// WithImageData returns a copy of the deployment with its generated volumes replaced by volumes for the declared paths,
// if it keeps image data. Paths that already have a project volume or a tmpfs are skipped.
func (d *Deployment) WithImageData(declared []string) *Deployment {
	c := d.clone()
	volumes := slices.DeleteFunc(slices.Clone(d.Spec.Container.Volumes), Volume.OfImage)
	for _, p := range declared {
		taken := slices.Contains(pathsOf(volumes), p) || slices.Contains(d.Spec.Container.Runtime.Tmpfs, p) ||
			slices.ContainsFunc(d.Spec.Container.Options().Mounts, func(m Mount) bool { return m.Target == p })
		if d.KeepsImageData() && !taken {
			volumes = append(volumes, imageVolumeAt(d.Service, p))
		}
	}
	if len(volumes) == 0 {
		volumes = nil
	}
	c.Spec.Container.Volumes = volumes
	c.Spec = c.Spec.sorted()
	return c
}

// declared returns the VOLUME paths of the deployment's image. known is false if the image was recorded below Level4
// and no ImageDescribe command has recorded its paths since.
func (d *Deployment) declared() (volumes []string, known bool) {
	if d.Artifact == nil || d.Artifact.Image == nil || d.Artifact.Image.Declares == nil {
		return nil, false
	}
	return d.Artifact.Image.Declares.Volumes, true
}

// Keeping returns the deployment as it would be run now: with volumes for all of its image's known VOLUME paths, in
// addition to the generated volumes that it already has.
func (d *Deployment) Keeping() *Deployment {
	declared, known := d.declared()
	if !known {
		return d
	}
	return d.WithImageData(append(pathsOf(d.Spec.Container.ImageData()), declared...))
}

// keepImageData adds volumes for the VOLUME paths of a deployment's image. If the active deployment predates Level4 and the
// VOLUME paths of its image are unknown, they are assumed to be the same as those of the new image. The active deployment's
// data then outlives its container, even if the new deployment does not keep that data.
func (t *tx) keepImageData(d *Deployment) {
	active := t.state().ActiveFor(d)
	paths, known := d.declared()
	if !known && active != nil {
		paths = pathsOf(active.Spec.Container.ImageData())
	}
	d.Spec = d.WithImageData(paths).Spec
	if active == nil || active.ID == d.ID || !active.Undescribed() || len(active.Spec.Container.ImageData()) > 0 {
		return
	}
	if c := active.WithImageData(paths); len(c.Spec.Container.ImageData()) > 0 {
		put(t, tableDeployments, c, &c.Indexes)
	}
}

func pathsOf(volumes []Volume) []string {
	paths := make([]string, len(volumes))
	for i, v := range volumes {
		paths[i] = v.Path
	}
	return paths
}
