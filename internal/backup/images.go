package backup

import (
	"cmp"
	"slices"

	"kontiki/fsm"
)

// Image is an image of a live deployment that comes from a registry. Without Digest, a restore has to pull it.
type Image struct {
	Project   string `json:"project"`
	Reference string `json:"reference"`
	ID        string `json:"id"`
	Digest    string `json:"digest,omitempty"` // of the blob in the backup that holds the image
	Error     string `json:"error,omitempty"`  // why the image was requested but is not included
}

// RegistryImages returns the images that the live deployments need and the cluster does not store.
func RegistryImages(s *fsm.State) (images []Image) {
	for p := range s.Projects("") {
		for _, d := range s.Workloads(s.ActiveOf(p)) {
			if !d.NeedsRegistry() {
				continue
			}
			ref := d.Artifact.Image
			if !slices.ContainsFunc(images, func(x Image) bool { return x.Project == p.Name && x.ID == ref.ID }) {
				images = append(images, Image{Project: p.Name, Reference: cmp.Or(ref.Reference, ref.ID), ID: ref.ID})
			}
		}
	}
	return images
}

// ListImages fills in m.Images from the backup's state, for a backup of a version that did not list them.
func (m *Manifest) ListImages(s *fsm.State) {
	if m.Images == nil {
		m.Images = RegistryImages(s)
	}
}

// StoredImages returns the commands that make deployments use the images in the backup.
func (m Manifest) StoredImages() (out []fsm.ImageStored) {
	for _, x := range m.Images {
		if x.Digest != "" {
			out = append(out, fsm.ImageStored{Project: x.Project, Image: x.ID, Digest: x.Digest})
		}
	}
	return out
}

// MissingImages returns the images that were requested but could not be read.
func (m Manifest) MissingImages() []Image {
	return slices.DeleteFunc(slices.Clone(m.Images), func(x Image) bool { return x.Error == "" })
}
