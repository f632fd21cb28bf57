package detect

import (
	"cmp"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"kontiki/errs"
	"kontiki/fsm"
)

var javaMarkers = []string{"pom.xml", "build.gradle", "build.gradle.kts", "settings.gradle", "settings.gradle.kts"}

// springSettings matches the settings files of Spring Boot, in the root or in a module.
var springSettings = []string{"src/main/resources/application*", "src/main/resources/config/application*", "*/src/main/resources/application*"}

// javaFrameworks lists the frameworks whose port is a system property. pattern matches their build plugin.
var javaFrameworks = []struct{ name, pattern, port string }{
	{"Spring Boot", `spring-boot-(?:maven|gradle)-plugin|org\.springframework\.boot["')\s]|plugins\.spring\.?[bB]oot`, "server.port"},
	{"Quarkus", `quarkus-maven-plugin|io\.quarkus["')\s]|plugins\.quarkus`, "quarkus.http.port"},
	{"Micronaut", `micronaut-maven-plugin|io\.micronaut\.(?:minimal\.)?application`, "micronaut.server.port"},
}

// linkJar links app.jar to the archive that has a main class. Where a module has several, the largest one includes the dependencies.
const linkJar = `found=; for dir; do for jar in $(ls -S "$dir"/*.[jw]ar "$dir"/quarkus-app/quarkus-run.jar 2>/dev/null); do ` +
	`if (cd "$(mktemp -d)" && jar xf "$OLDPWD/$jar" META-INF/MANIFEST.MF && grep -qs ^Main-Class: META-INF/MANIFEST.MF); then found="$found $jar"; break; fi; done; done; set -- $found; ` +
	`[ $# = 1 ] || { echo "Expected one JAR file with a main class, found $#:$found. Set build.start in kontiki.yaml." >&2; exit 1; }; ln -sf "$1" app.jar`

// linkLauncher links a fixed name to the start script of Gradle's application plugin.
const linkLauncher = `set -- $(find "$@" -path "*/bin/*" -type f ! -name "*.bat" ! -path "*-shadow/*" 2>/dev/null); ` +
	`[ $# = 1 ] || { echo "Expected one start script, found $#: $*. Set build.start in kontiki.yaml." >&2; exit 1; }; ln -sf "$1" start-app`

func detectJava(p *project) error {
	maven := p.has("pom.xml")
	files := p.glob("build.gradle", "build.gradle.kts", "*/build.gradle", "*/build.gradle.kts", "*/*/build.gradle", "*/*/build.gradle.kts")
	if maven {
		files = p.glob("pom.xml", "*/pom.xml", "*/*/pom.xml")
	}
	var texts, modules []string
	for _, name := range files[:min(len(files), 100)] {
		texts, modules = append(texts, p.read(name)), append(modules, path.Dir(name))
	}
	text := regexp.MustCompile(`(?s:<!--.*?-->)|(?m:^[ \t]*//.*)`).ReplaceAllString(strings.Join(texts, "\n"), "")
	has := func(pattern string) bool { return find("("+pattern+")", text) != "" }
	framework, port := "", ""
	for _, f := range javaFrameworks {
		if framework == "" && has(f.pattern) {
			framework, port = f.name, " -D"+f.port+"=$PORT"
		}
	}
	if framework == "" && p.has("package.json") && !has(`ktor-server|javalin|sparkjava|vertx-web|dropwizard|helidon|jetty-server|undertow`) && !calls(p.start, "java") {
		return errOtherStack
	}
	version := p.javaVersion(text)
	if framework != "" {
		p.names = append(p.names, framework)
	}
	p.runtimeImage = "eclipse-temurin:" + version + "-jre"
	p.runtimeSetup = []string{"ENV JAVA_TOOL_OPTIONS=-XX:MaxRAMPercentage=60"} // the default heap is a quarter of the memory limit
	if framework == "Spring Boot" && !p.configuresSpring("forward-headers-strategy") {
		p.runtimeSetup = append(p.runtimeSetup, "ENV SERVER_FORWARD_HEADERS_STRATEGY=native")
	}
	if framework == "Spring Boot" {
		p.noteSpringProfiles()
	}
	p.credentials = p.existing("settings.xml", ".mvn/settings.xml", "gradle.properties")
	launcher := !maven && (framework == "" || framework == "Micronaut") &&
		has(`^\s*application\s*(?:\{|$)|(?:id|plugin:)[ (]*["']application["']|\{\s*application\s*\}|io\.ktor\.plugin|plugins\.ktor|io\.micronaut\.(?:minimal\.)?application`)
	output := "build/libs"
	switch {
	case maven:
		output = "target"
		p.maven(version, modules, has)
	case launcher:
		output = "build/install"
		p.gradle(version, has, "installDist")
	case framework == "Quarkus":
		output = "build"
		fallthrough
	default:
		p.gradle(version, has)
	}
	var applications []string
	for i, module := range modules {
		if strings.Contains(texts[i], "spring-boot-maven-plugin") && find(`(<packaging>\s*pom|<skip>\s*true)`, texts[i]) == "" {
			applications = append(applications, module)
		}
		modules[i] = path.Join(module, output)
	}
	link := "sh -c " + quote(linkJar) + " sh " + quote(modules...)
	switch {
	case !p.needsStart():
		if find(`\s(?:\./)?(app\.jar)(?:\s|$)`, p.commands()) != "" && !calls(p.commands(), "cd|cp|mv|ln|curl|wget") && !launcher {
			p.finish = []string{"(test -e app.jar || " + link + ")"}
		}
	case has(`com\.android\.|plugins\.android`) && framework == "" && !launcher:
		return unsupported("project is an Android application", "set build.context in kontiki.yaml to the folder of its server")
	case launcher:
		if p.start, p.startFrom = "./start-app", "Gradle's application plugin"; port != "" {
			p.start = `JAVA_OPTS="$JAVA_OPTS` + port + `" ` + p.start
		}
		p.finish = []string{"sh -c " + quote(linkLauncher) + " sh " + quote(modules...)}
	case framework == "" && has(`<packaging>\s*war|(?:id|plugin:)[ (]*["']war["']`):
		return unsupported("project builds a WAR file, which requires an application server", "use an embedded server")
	case framework != "" || has(`(?i)main[-.]?class`):
		p.start, p.startFrom = "java"+port+" -jar app.jar", "the JAR file that has a main class"
		p.finish = []string{link}
		if len(applications) > 1 {
			p.warn("several modules are applications, so the build cannot choose one and fails: %s. Deploy each as a project, with build.start in kontiki.yaml set to: java%s -jar MODULE/target/*.jar",
				errs.ClipTo(strings.Join(applications, ", "), 300), port)
		}
	default:
		return noStart("Java", "for Spring Boot, Quarkus, Micronaut, a main class or Gradle's application plugin")
	}
	return nil
}

// javaVersion returns the JDK's major version. A newer JDK compiles for an older version, so the next release with long-term
// support is used, except for a Gradle toolchain, which must match.
func (p *project) javaVersion(build string) string {
	const major = `(?:1[._])?(\d{1,2})\b`
	toolchain := find(`(?:JavaLanguageVersion\.of|jvmToolchain)\(\s*"?`+major, build)
	version, from := 21, unspecified
	switch gradle := p.gradleVersion(); {
	case gradle == "" || slices.Compare(numbers(gradle), []int{8, 5}) >= 0:
	case slices.Compare(numbers(gradle), []int{7, 3}) >= 0:
		version, from = 17, "supported by Gradle "+gradle
	default:
		version, from = 8, "supported by Gradle "+gradle
	}
	for _, r := range []request{
		{toolchain, "the Gradle toolchain"},
		{find(`^java\.runtime\.version\s*=\s*(?:[a-z]+-)?`+major, p.read("system.properties")), "system.properties"},
		{find(`^(?:[a-z]+(?:64)?-)*`+major, p.read(".java-version")), ".java-version"},
		{find(`^(?:[a-z]+-)*`+major, p.toolVersion("java").text), p.toolVersion("java").from},
		{find(`^java=`+major, p.read(".sdkmanrc")), ".sdkmanrc"},
		{find(`<(?:java\.version|jdk\.version|maven\.compiler\.(?:release|source|target)|release|source)>\s*`+major, build), "pom.xml"},
		{find(`(?:source|target)Compatibility\s*=?\s*(?:JavaVersion\.(?:VERSION_|toVersion\())?["']?`+major, build), "the Gradle build"},
	} {
		if r.text != "" {
			version, from = numbers(r.text)[0], r.from
			break
		}
	}
	if numbers(p.gradleVersion())[0] >= 9 && toolchain == "" {
		version = max(version, 17)
	}
	supported := []int{8, 11, 17, 21, 25}
	if gradle := p.gradleVersion(); gradle != "" && slices.Compare(numbers(gradle), []int{9, 1}) < 0 { // it cannot run on Java 25
		supported = supported[:4]
	}
	if i, _ := slices.BinarySearch(supported, version); i < len(supported) && toolchain == "" {
		version = supported[i]
	}
	return p.version("Java", []string{strconv.Itoa(version)}, request{strconv.Itoa(version), from})
}

// gradleVersion returns the version of the Gradle wrapper, or "".
func (p *project) gradleVersion() string {
	if p.has("pom.xml") {
		return ""
	}
	return find(`^distributionUrl.*gradle-(\d{1,2}\.\d{1,2})`, p.read("gradle/wrapper/gradle-wrapper.properties"))
}

// springURL is the variable for Spring Boot's default data source.
const springURL = "SPRING_DATASOURCE_URL"

// springVariable returns the variable that overrides a property whose line in a settings file contains text. It prefers springURL, which
// is also the default, and then the first property.
func (p *project) springVariable(file, text string) string {
	var found []string
	var keys []string
	var indents []int
	setting := regexp.MustCompile(`^([ \t]*)([\w.-]+) *[:=]`)
	for line := range strings.Lines(p.read(file)) {
		m := setting.FindStringSubmatch(line)
		if m == nil {
			continue
		}
		depth, _ := slices.BinarySearch(indents, len(m[1]))
		if extension(file) == ".properties" { // only YAML nests keys
			depth = 0
		}
		if keys, indents = append(keys[:depth], m[2]), append(indents[:depth], len(m[1])); strings.Contains(line, text) {
			found = append(found, propertyVariable(strings.Join(keys, ".")))
		}
	}
	if found == nil || slices.Contains(found, springURL) {
		return springURL
	}
	return found[0]
}

// propertyVariable returns the name of the variable that overrides a property of Spring Boot.
func propertyVariable(key string) string {
	return strings.ToUpper(strings.NewReplacer(".", "_", "-", "").Replace(key))
}

// noteSpringProfiles names the profiles of an application that has no settings or no data source outside them, unless something selects one.
// It warns if the application would fall back to a database in memory.
func (p *project) noteSpringProfiles() {
	// disposable matches the settings of a profile that loses its data on each start.
	const disposable = `^[^#\n]*(jdbc:\w+:mem|ddl-auto *[:=] *["']?create|drop-first *[:=] *true)`
	files := p.glob(springSettings...)
	profiles := findAll(`/application-([\w-]+)\.(?:properties|ya?ml)$`, strings.Join(files, "\n"))
	_, set := p.spec.Env["SPRING_PROFILES_ACTIVE"]
	if set || slices.Contains(profiles, "default") || strings.Contains(strings.ToLower(p.start), "profiles") {
		return
	}
	what, inProfile := "all settings are", false
	if len(profiles) < len(files) {
		what, profiles = "the data source is configured only", nil
		_, set = p.spec.Env["SPRING_DATASOURCE_URL"]
		for _, name := range files[:min(len(files), 20)] {
			text, profile := p.read(name), find(`/application-([\w-]+)\.\w+$`, name)
			hasURL := strings.Contains(text, "datasource") && find(`^[^#\n]*(url *[:=])`, text) != ""
			if profile == "" {
				set = set || hasURL || find(`^[^#\n]*(profiles)`, text) != ""
			} else if hasURL {
				if inProfile = true; !isTestName(name) && find(disposable, text) == "" {
					profiles = append(profiles, profile)
				}
			}
		}
	}
	if !set && inProfile && p.hasEmbeddedJavaDatabase() && p.spec.Container.ImageVolumes != fsm.ImageVolumesFresh {
		p.warn("without a profile, the application uses an embedded database in memory, so its data is lost on each restart. " +
			"If you have not done so, set SPRING_PROFILES_ACTIVE to a profile with a database server, or SPRING_DATASOURCE_URL to such a server")
	}
	if !set && len(profiles) > 0 {
		p.because("%s in Spring profiles: %s; if the project does not have SPRING_PROFILES_ACTIVE, set it to one of them with kontiki env set", what,
			errs.ClipTo(strings.Join(slices.Compact(slices.Sorted(slices.Values(profiles))), ", "), 200))
	}
}

func (p *project) configuresSpring(key string) bool {
	return slices.ContainsFunc(p.glob(springSettings...), func(name string) bool { return strings.Contains(p.read(name), key) })
}

// hasEmbeddedJavaDatabase reports whether a Maven build includes a database that Spring Boot starts if no data source is configured.
func (p *project) hasEmbeddedJavaDatabase() bool {
	return p.mentions(`<artifactId>(?:h2|hsqldb|derby)</artifactId>\s*(?:<version>.*\s*)?(?:<scope>(?:runtime|compile)|</dependency>)`, "pom.xml", "*/pom.xml")
}

func (p *project) maven(version string, modules []string, has func(pattern string) bool) {
	p.because("built with Maven (pom.xml)")
	p.buildImage, p.caches = "maven:3-eclipse-temurin-"+version, []string{"/root/.m2/repository"}
	var outputs []string
	for _, module := range modules {
		outputs = append(outputs, path.Join(module, "target"))
	}
	if stale := p.existing(outputs...); len(stale) > 0 { // a JAR file from the developer's machine must not be started
		p.prepare = []string{"rm -rf -- " + quote(stale...)}
	}
	command := "mvn --batch-mode --no-transfer-progress -Dmaven.test.skip=true"
	if p.has("settings.xml") {
		command += " --settings settings.xml"
	}
	if has(`<artifactId>\s*git-commit-id`) { // it fails without .git, and has this property since version 2.2.3
		command += " -Dmaven.gitcommitid.skip=true"
	}
	if has(`<id>prod</id>`) && p.has(".yo-rc.json") { // JHipster's default profile is for development
		command += " -Pprod"
	}
	if has(`<id>production</id>`) && has(`vaadin-maven-plugin`) { // only that profile builds the front end
		command += " -Pproduction"
	}
	if has(`<executable>\s*(?:npm|npx|node)\s*<`) && p.has("package.json") {
		p.addNode()
		_, setup := p.installNode(p)
		p.buildSetup = append(p.buildSetup, setup...)
	}
	p.build = []string{command + " package"}
}

func (p *project) gradle(version string, has func(pattern string) bool, tasks ...string) {
	p.because("built with Gradle (%s)", p.first(javaMarkers...))
	program, major := "gradle", cmp.Or(numbers(p.gradleVersion())[0], 8)
	if jdk := numbers(version)[0]; jdk > 24 { // images exist only for the JDKs that each version runs on
		major = max(major, 9)
	} else if jdk < 17 {
		major = min(major, 8)
	}
	p.buildImage = "gradle:" + strconv.Itoa(major) + "-jdk" + version
	if p.has("gradlew") && p.has("gradle/wrapper/gradle-wrapper.jar") {
		program, p.buildImage = "./gradlew", "eclipse-temurin:"+version+"-jdk"
	}
	p.buildSetup, p.caches = []string{"ENV GRADLE_USER_HOME=/var/cache/gradle"}, []string{"/var/cache/gradle"}
	switch {
	case p.startFrom == "Procfile" && has(`task[ (]*["']?stage\b|(?:register|create)\(["']stage["']`): // Heroku's convention
		tasks = []string{"stage"}
	case tasks != nil && p.needsStart():
	case has(`\.shadow\b`):
		tasks = append(tasks, "assemble", "shadowJar")
	default:
		tasks = append(tasks, "assemble")
	}
	if p.has(".yo-rc.json") {
		tasks = slices.Insert(tasks, 0, "-Pprod")
	}
	p.build = []string{program + " --no-daemon clean " + strings.Join(tasks, " ")}
}
