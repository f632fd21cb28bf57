package cluster

import (
	"net/http"
	"slices"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/httpapi/internal/rest"
)

var logLevels = []string{"debug", "info", "warn", "error"}

// maxLogLevelDuration is the maximum duration of a temporary log level.
const maxLogLevelDuration = fsm.Millis(7 * 24 * 60 * 60 * 1000)

func (s *Handlers) PutLogLevel(c *rest.Call) error {
	if s.SetLogLevel == nil {
		return rest.NotConfigured("log levels")
	}
	var in api.LogLevel
	if err := c.DecodeJSON(&in); err != nil {
		return err
	}
	if !slices.Contains(logLevels, in.Level) {
		return errs.New(errs.Invalid, "unknown log level %q", errs.Clip(in.Level)).WithField("level").WithHint("use one of: debug, info, warn, error")
	}
	if in.For < 0 || in.For > maxLogLevelDuration {
		return errs.New(errs.Invalid, "invalid log level duration %s", in.For.Std()).WithField("for").
			WithHint("use a duration of at most 168h, or omit it to keep the level until the node restarts")
	}
	node := c.Param("id")
	if state := c.Replica.State(); state.Node(node) == nil && (!c.RefreshState(state.Index) || c.Replica.State().Node(node) == nil) {
		return fsm.NotFound("node", node)
	}
	now, err := s.SetLogLevel(c.Request.Context(), node, in)
	if err != nil {
		return err
	}
	c.Logger.Info("log level set", "target_node", node, "log_level", now.Level, "for", now.For.Std(), "actor", c.Actor())
	return c.Reply(http.StatusOK, now)
}
