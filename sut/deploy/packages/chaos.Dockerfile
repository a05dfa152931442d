# The image of chaos, for the simulation. A release contains the programs that it tests.
FROM scratch
ADD bin/rootfs.tar /
COPY chaos /
USER 10001:10001
ENV XDG_CACHE_HOME=/data/cache TMPDIR=/data
WORKDIR /data
ENTRYPOINT ["/chaos"]
CMD ["explore"]
