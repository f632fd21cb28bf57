package fsm

import "kontiki/errs"

// ImageDescribe records the VOLUME paths of an image that was deployed below Level4, which did not record them.
// Afterwards, the live deployment is pinned to the node that has its data.
type ImageDescribe struct {
	ID       string   `cbor:"id"` // image ID
	Declares Declares `cbor:"declares"`
}

// Kind implements Body.
func (ImageDescribe) Kind() Kind { return "image.describe" }

func init() {
	registerAt(Level4, false, applyImageDescribe, func(b ImageDescribe) string { return b.ID })
}

func applyImageDescribe(t *tx, _ Command, b ImageDescribe) (any, error) {
	if !ValidDigest(b.ID) {
		return nil, errs.New(errs.BadCommand, "invalid image ID %q", clip(b.ID))
	}
	if err := b.Declares.check(); err != nil {
		return nil, err
	}
	var of []*Deployment
	for d := range t.state().Deployments("") {
		if d.Undescribed() && d.Artifact.Image.ID == b.ID {
			of = append(of, d)
		}
	}
	if len(of) == 0 {
		return nil, errs.New(errs.StaleReport, "no deployment is waiting for the metadata of image %s", b.ID)
	}
	for _, d := range of {
		c := d.clone()
		artifact, image := *d.Artifact, *d.Artifact.Image // copy both: the originals are shared with other views of the state
		image.Declares, artifact.Image, c.Artifact = &b.Declares, &image, &artifact
		if c.Status == StatusActive {
			c.Spec = c.Keeping().Spec
		}
		put(t, tableDeployments, c, &c.Indexes)
	}
	return nil, nil
}

// Undescribed reports whether the VOLUME paths of the deployment's image still need to be recorded.
func (d *Deployment) Undescribed() bool {
	_, known := d.declared()
	return !known && d.Artifact != nil && d.Artifact.Image != nil && !d.GivenUp()
}
