# The application of the fault tests of services. The migration appends its version to a file of db.
services:
  web:
    image: ${IMAGE}
    environment: {VERSION: "${VERSION}", UPSTREAMS: "db:8080"}
    ports: ["80:8080"]
    volumes: ["./version.txt:/version.txt:ro"]
    deploy: {replicas: 3}
    depends_on:
      migrate: {condition: service_completed_successfully}
  worker:
    image: ${IMAGE}
    environment: {VERSION: worker}
    deploy:
      placement:
        constraints: ["node.id != ${DB_NODE}"]
  migrate:
    image: ${IMAGE}
    command: append /data/migrations ${VERSION}
    volumes: ["data:/data"]
    depends_on: [db]
  db:
    image: ${IMAGE}
    environment: {VERSION: "${DB_VERSION}"}
    volumes: ["data:/data"]
    deploy:
      placement:
        constraints: ["node.id == ${DB_NODE}"]

volumes:
  data:
