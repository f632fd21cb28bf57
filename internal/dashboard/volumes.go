package dashboard

import (
	"slices"
	"strings"

	"kontiki/api"
)

func selectedVolume(v *request) api.VolumeSelector {
	return api.VolumeSelector{Name: v.PostForm.Get("volume"), Node: v.PostForm.Get("node")}
}

func acceptEmptyVolume(v *request) (string, error) {
	if err := v.checkConfirmed("discarding a volume's data"); err != nil {
		return "", err
	}
	return projectURL(v), errOf(v.api.AcceptEmptyVolumes(v.Context(), v.project(), selectedVolume(v)))
}

func adoptVolume(v *request) (string, error) {
	in := api.VolumeAdopt{VolumeSelector: selectedVolume(v), To: v.PostForm.Get("to")}
	return projectURL(v), errOf(v.api.AdoptVolumes(v.Context(), v.project(), in))
}

func acceptVolumeChange(v *request) (string, error) {
	return projectURL(v), errOf(v.api.AcceptVolumeChange(v.Context(), v.project(), v.PostForm.Get("deployment")))
}

func deleteStaleVolume(v *request) (string, error) {
	generation, err := parseNumber("generation", v.PostForm.Get("generation"))
	if err != nil {
		return "", err
	}
	if err := v.checkConfirmed("deleting a stale volume"); err != nil {
		return "", err
	}
	var stale api.StaleVolume
	stale.Name, stale.Node, stale.Generation = v.PostForm.Get("volume"), v.PostForm.Get("node"), generation
	return volumesURL(v), errOf(v.api.DeleteStaleVolume(v.Context(), v.project(), stale))
}

// firstProjects returns the first few projects of volumes that are named project/volume.
func firstProjects(volumes []string) (projects []string) {
	const limit = 5
	for _, volume := range volumes {
		if project, _, _ := strings.Cut(volume, "/"); len(projects) < limit && !slices.Contains(projects, project) {
			projects = append(projects, project)
		}
	}
	return projects
}
