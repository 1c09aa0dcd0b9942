# The image of the operator, and of the temporary pods that restore data. `make image` builds it.
ARG BASE=docker.io/library/python:3.15-slim

FROM ${BASE} AS build
WORKDIR /source
COPY pyproject.toml README.md LICENSE ./
COPY requirements/dev.txt ./
COPY release/build_hook.py ./release/
COPY src ./src
ARG COMMIT
# The libraries have the releases that the tests ran with.
RUN sed -n '/^[A-Za-z0-9]/s/ *\\$//p' dev.txt > tested.txt \
 && python -m venv /opt/etcdpilot \
 && /opt/etcdpilot/bin/pip install --no-cache-dir --constraint tested.txt '.[kubernetes,s3]' \
 && /opt/etcdpilot/bin/pip uninstall --yes pip

FROM ${BASE}
COPY --from=build /opt/etcdpilot /opt/etcdpilot
ENV PATH=/opt/etcdpilot/bin:$PATH
ARG VERSION COMMIT
LABEL org.opencontainers.image.version=$VERSION org.opencontainers.image.revision=$COMMIT
USER 65532:65532
ENTRYPOINT ["etcdpilot"]
