package client

import (
	"context"
	"io"
	"net/http"
	"net/url"

	"kontiki/api"
	"kontiki/errs"
)

func trashPath(project, rest string) string {
	return "/api/projects/" + url.PathEscape(project) + "/trash/" + url.PathEscape(rest)
}

// PlanVolumeDelete measures the volumes that DeleteVolume would move to the trash or, if name is "", DeleteProject. An empty
// node selects every node.
func (c *Client) PlanVolumeDelete(ctx context.Context, project, name, node string) (api.VolumeDeletePlan, error) {
	query := url.Values{}
	setIf(query, "name", name)
	setIf(query, "node", node)
	return get[api.VolumeDeletePlan](ctx, c, volumesPath(project)+"/delete", query)
}

// DeleteVolume moves a volume that no running service mounts to the trash. An empty node selects every node.
func (c *Client) DeleteVolume(ctx context.Context, project, name, node string) (api.Volumes, error) {
	return send[api.Volumes](ctx, c, http.MethodPost, volumesPath(project)+"/delete", api.VolumeDelete{Name: name, Node: node, Confirm: project})
}

// Trash lists the trash entries of a project name, or of all projects for "".
func (c *Client) Trash(ctx context.Context, project string) (api.Trash, error) {
	query := url.Values{}
	setIf(query, "project", project)
	return get[api.Trash](ctx, c, "/api/trash", query)
}

// RestoreTrash makes entries the volumes of their project again, and creates the project if necessary. Its current volumes
// of the same names go to the trash.
func (c *Client) RestoreTrash(ctx context.Context, project string, in api.TrashRestore) (api.Volumes, error) {
	in.Confirm = project
	return send[api.Volumes](ctx, c, http.MethodPost, trashPath(project, "restore"), in)
}

// PurgeTrash permanently deletes the data of an entry. The entry stays in the list until its node has removed the data.
func (c *Client) PurgeTrash(ctx context.Context, project, id string) (api.Trash, error) {
	return send[api.Trash](ctx, c, http.MethodDelete, trashPath(project, id), nil)
}

// ExportTrash writes an entry to w as a tar archive, and returns its size. After an error, discard what was written.
func (c *Client) ExportTrash(ctx context.Context, project, id string, w io.Writer) (int64, error) {
	return c.export(ctx, call{method: http.MethodPost, path: trashPath(project, id) + "/export", header: keyHeader(ctx), longer: prepareBackup}, w)
}

// purgeAllTrash purges every entry, and reports whether the trash is empty.
func (c *Client) purgeAllTrash(ctx context.Context) (empty bool, err error) {
	trash, err := c.Trash(ctx, "")
	for _, e := range trash.Items {
		if err == nil && !e.Purging {
			_, err = c.PurgeTrash(ctx, e.Project, e.ID)
		}
	}
	if errs.CodeOf(err) == errs.NotFound { // the entry is gone already, or the server has no trash
		err = nil
	}
	return err == nil && len(trash.Items) == 0, err
}
