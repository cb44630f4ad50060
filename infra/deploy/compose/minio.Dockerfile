# `make image-minio` writes rootfs.tar and builds this file in bin/image-minio.
FROM scratch
ADD rootfs.tar /
USER 65532:65532
VOLUME /data
ENTRYPOINT ["/minio"]
