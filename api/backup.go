package api

import "kontiki/errs"

// Backup is the body of POST /api/backup. The backup is encrypted with a passphrase or for age public keys. The
// response is the file.
type Backup struct {
	Passphrase string   `json:"passphrase,omitempty"`
	Recipients []string `json:"recipients,omitempty"`
	// StateOnly omits the deployments' content. After a restore, projects must be redeployed before they are served.
	StateOnly bool `json:"state_only,omitempty"`
	// Volumes includes volume data. Containers are paused briefly.
	Volumes bool `json:"volumes,omitempty"`
	// Images includes the live deployments' images from registries, so that a restore needs no registry.
	Images bool `json:"images,omitempty"`
	// AllowIncomplete accepts a backup from which unreadable volumes or blobs are missing. If it is false, the request fails
	// when any content cannot be read.
	AllowIncomplete bool `json:"allow_incomplete,omitempty"`
}

// IncompleteBackup returns the error for a backup that would lack requested content.
func IncompleteBackup(lacks string) error {
	return errs.New(errs.Conflict, "no backup was written because this content is unavailable: %s", errs.ClipTo(lacks, 1000)).WithField("allow_incomplete").
		WithHint("check the nodes with kontiki peers and kontiki alerts, then retry. To back up without this content, use --allow-incomplete with a new file name")
}

// ContentTypeBackup is the media type of a backup file.
const ContentTypeBackup = "application/age-encryption"
