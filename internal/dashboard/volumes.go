package dashboard

import (
	"net/http"

	"kontiki/api"
)

// readVolumes reads the project's volumes. The page omits them if the responding node runs an older version without
// this API route.
func (v *request) readVolumes(p *projectPage) error {
	return v.api.get(projectPath(v)+"/volumes", nil, &p.VolumeList)
}

func selectedVolume(v *request) api.VolumeSelector {
	return api.VolumeSelector{Name: v.PostForm.Get("volume"), Node: v.PostForm.Get("node")}
}

func acceptEmptyVolume(v *request) (string, error) {
	in := api.VolumeAcceptEmpty{VolumeSelector: selectedVolume(v), Confirm: v.PostForm.Get("confirm")}
	return projectURL(v), v.api.send(http.MethodPost, projectPath(v)+"/volumes/accept-empty", nil, in, nil)
}

func adoptVolume(v *request) (string, error) {
	in := api.VolumeAdopt{VolumeSelector: selectedVolume(v), To: v.PostForm.Get("to")}
	return projectURL(v), v.api.send(http.MethodPost, projectPath(v)+"/volumes/adopt", nil, in, nil)
}

func acceptVolumeChange(v *request) (string, error) {
	in := api.VolumeAcceptChange{Deployment: v.PostForm.Get("deployment")}
	return projectURL(v), v.api.send(http.MethodPost, projectPath(v)+"/volumes/accept-change", nil, in, nil)
}
