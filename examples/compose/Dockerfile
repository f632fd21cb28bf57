FROM scratch
COPY counter /counter
ENTRYPOINT ["/counter"]
