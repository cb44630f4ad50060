# `make image` writes rootfs.tar and builds this file in bin/image.
FROM scratch
ADD rootfs.tar /
LABEL org.opencontainers.image.title="Varve" \
      org.opencontainers.image.source="https://github.com/varve-io/varve" \
      org.opencontainers.image.licenses="Apache-2.0"
ENV PATH=/usr/bin \
    VARVE_DATA=/var/lib/varve \
    VARVE_LISTEN=0.0.0.0:4400 \
    VARVE_ADMIN_LISTEN=0.0.0.0:4401
USER 65532:65532
VOLUME /var/lib/varve
EXPOSE 4400 4401 4500 4600 9092
HEALTHCHECK --interval=10s --timeout=5s --start-period=2m CMD ["/usr/bin/varve", "probe"]
ENTRYPOINT ["/usr/bin/varve"]
CMD ["server"]
