package httpapi

import (
	"net/http"

	"kontiki/api"
	"kontiki/fsm"
)

func (s *server) grantHostRight(c *call) error {
	return s.changeHostRight(c, func(project, right string) fsm.Body { return fsm.HostRightGrant{Project: project, Right: right} })
}

func (s *server) revokeHostRight(c *call) error {
	return s.changeHostRight(c, func(project, right string) fsm.Body { return fsm.HostRightRevoke{Project: project, Right: right} })
}

func (s *server) changeHostRight(c *call, command func(project, right string) fsm.Body) error {
	var in api.HostRight
	if err := c.decodeJSON(&in); err != nil {
		return err
	}
	if err := fsm.CheckHostRight(in.Right); err != nil {
		return err
	}
	project := c.Param("project")
	if _, err := s.propose(c, command(project, in.Right), c.doc); err != nil {
		return err
	}
	return s.currentProject(c, http.StatusOK, project)
}
