# The image for a .NET program. docs/guides/kubernetes.md shows how to fill the directory out.
FROM mcr.microsoft.com/dotnet/aspnet:10.0
WORKDIR /app
COPY out dpwa.yaml ./
ENV PATH=/app/tools:$PATH
# Kubernetes kills the pod 30 seconds after SIGTERM, so the program gets 25 to save a checkpoint.
ENTRYPOINT ["dpwa", "run", "--grace", "25", "--", "dotnet", "MyTraining.dll"]
