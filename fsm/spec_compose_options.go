package fsm

import (
	"encoding/hex"
	"io/fs"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// ComposeOptions select the Compose application in a deployment's source. If any option is set, the source is deployed
// as a Compose application even if it has a Dockerfile or an index.html.
type ComposeOptions struct {
	// Files are paths in the source, merged in order; empty for the default file and its override file.
	Files    []string `json:"files,omitempty"`
	Profiles []string `json:"profiles,omitempty"`
	// Route names the service that gets the project's requests, as SERVICE or SERVICE:PORT. NoRoute means that no service
	// gets them, and "" means that the service is inferred.
	Route string `json:"route,omitempty"`
	// Pull overrides the pull_policy of the services that do not build their image.
	Pull PullPolicy `json:"pull,omitempty" level:"9"`
}

// NoRoute is the value of ComposeOptions.Route that disables route inference.
const NoRoute = "none"

const maxComposeOptions = 32 // limit on files and, separately, on profiles

var (
	routeForm   = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9_.-]{0,62}(:[1-9][0-9]{0,4})?$`)
	profileForm = regexp.MustCompile(`^(\*|[A-Za-z0-9][A-Za-z0-9_.-]{0,62})$`)
)

// IsSet reports whether an option selects a Compose application. Pull does not.
func (c ComposeOptions) IsSet() bool { return len(c.Files)+len(c.Profiles)+len(c.Route) > 0 }

// RouteTarget returns the service and the port in Route. Either may be the zero value.
func (c ComposeOptions) RouteTarget() (service string, port int) {
	if c.Route == NoRoute {
		return "", 0
	}
	service, number, _ := strings.Cut(c.Route, ":")
	port, _ = strconv.Atoi(number) // the route was validated earlier
	return service, port
}

func (c ComposeOptions) validate() error {
	if max(len(c.Files), len(c.Profiles)) > maxComposeOptions {
		return invalid("compose", "too many compose files or profiles").WithHint("use at most %d compose files and the same number of profiles", maxComposeOptions)
	}
	for _, file := range c.Files {
		if !fs.ValidPath(file) || !shortText(file) {
			return invalid("compose.files", "%q is not a path in the source", clip(file)).WithHint("use a path relative to the source's root, such as deploy/compose.yaml")
		}
	}
	for _, profile := range c.Profiles {
		if !profileForm.MatchString(profile) {
			return invalid("compose.profiles", "invalid profile name %q", clip(profile)).WithHint("use letters, digits, dots, dashes and underscores")
		}
	}
	if !slices.Contains([]PullPolicy{"", PullMissing, PullAlways, PullNever}, c.Pull) {
		return invalid("compose.pull", "unknown pull policy %q", clip(string(c.Pull))).WithHint("use \"missing\", \"always\" or \"never\"")
	}
	if _, port := c.RouteTarget(); c.Route != "" && !routeForm.MatchString(c.Route) || port > 65535 {
		return invalid("compose.route", "invalid route %q", clip(c.Route)).WithHint("use SERVICE, SERVICE:PORT or %s", NoRoute)
	}
	return nil
}

// DockerfileInContext returns the path of the Dockerfile in the build context. A Dockerfile from elsewhere in the source is
// added to the context under a reserved name.
func (b Build) DockerfileInContext() string {
	if b.Context == "" || b.Context == "." {
		return b.Dockerfile
	}
	if inside, ok := strings.CutPrefix(b.Dockerfile, b.Context+"/"); ok {
		return inside
	}
	return ".kontiki.Dockerfile"
}

// BuildSecretVariable returns the key in a service's Spec.Env that holds the build secret with the given ID.
func BuildSecretVariable(id string) string {
	return PrivateVariable("build." + hex.EncodeToString([]byte(id)))
}

// BuildSecrets returns the build secrets among a service's variables, by ID.
func BuildSecrets(env map[string]string) map[string]string {
	secrets := map[string]string{}
	for key, value := range env {
		encoded, ok := strings.CutPrefix(key, BuildSecretVariable(""))
		if id, err := hex.DecodeString(encoded); ok && err == nil {
			secrets[string(id)] = value
		}
	}
	return secrets
}
