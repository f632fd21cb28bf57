package compose

import (
	"regexp"
	"strings"
)

var developmentServer = regexp.MustCompile(`\b(?:php -S|artisan serve|manage\.py runserver|flask run|fastapi dev|jekyll serve|ng serve|next dev|nodemon|(?:npm run|bun run|yarn(?: run)?|pnpm(?: run)?) dev)\b`)

// warnOfDevelopmentServer points out a compose file that is meant for development, although it runs the application.
func (s *service) warnOfDevelopmentServer() {
	if server := developmentServer.FindString(strings.Join(s.in.Command, " ")); server != "" && s.usesSource() {
		s.warn(s.at("command"), "%q runs a development server. Use a production command, or pass --build-auto to deploy the application without the compose file", server)
	}
}
