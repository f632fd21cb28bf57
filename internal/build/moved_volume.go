package build

import (
	"context"
	"slices"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/detect"
)

// checkVolumePaths rejects a Dockerfile that replaces a generated build and moves the application away from one of its volumes.
// It only warns if that is uncertain, or for a preview.
func (a application) checkVolumePaths(ctx context.Context) (warnings []string, err error) {
	generated, known := a.wasGenerated()
	if a.state == nil || known && !generated {
		return nil, nil
	}
	live := a.state().VolumeUses(a.previous())
	volumes := slices.DeleteFunc(a.spec.Container.NamedVolumes(), func(v fsm.Volume) bool {
		return !slices.ContainsFunc(live, func(u fsm.VolumeUse) bool { return u.Path == v.Path })
	})
	if len(volumes) == 0 {
		return nil, nil
	}
	name := a.survey.Dockerfile(a.spec.Build.Dockerfile)
	texts, err := a.files(ctx).Heads(name)
	if err != nil {
		return nil, err
	}
	switch move := detect.ParseStage(texts[name], a.spec.Build.Target).MovedVolumes(volumes); {
	case move == nil, !known && !move.Certain:
		return nil, nil
	case known && move.Certain && !a.d.Preview && !fsm.IsPreviewName(a.d.Project):
		return nil, errs.New(errs.Conflict, "the deployment would start without the existing data: %s", move.Finding).WithField("volumes").WithHint("%s", move.Hint)
	default:
		return []string{"the application may start without the existing data: " + move.Finding + "; " + move.Hint}, nil
	}
}
