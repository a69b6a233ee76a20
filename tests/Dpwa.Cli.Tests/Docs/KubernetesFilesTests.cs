using Dpwa.Tests.Shared;
using k8s;
using k8s.Models;

namespace Dpwa.Cli.Tests.Docs;

/// <summary>Parses the files of examples/kubernetes into the types of the Kubernetes client library.</summary>
public sealed class KubernetesFilesTests
{
    private static readonly Dictionary<string, Type> Types = new()
    {
        ["v1/Service"] = typeof(V1Service),
        ["v1/PersistentVolumeClaim"] = typeof(V1PersistentVolumeClaim),
        ["v1/Pod"] = typeof(V1Pod),
        ["batch/v1/Job"] = typeof(V1Job),
    };

    [Fact]
    public void The_manifests_are_consistent_and_have_no_unknown_keys()
    {
        string[] files = Directory.GetFiles(Path.Combine(Repository.Root, "examples", "kubernetes"), "*.yaml");
        object[] all =
        [
            .. files
                .Where(file => Path.GetFileName(file) != "dpwa.yaml")
                .SelectMany(file => KubernetesYaml.LoadAllFromString(File.ReadAllText(file), Types, strict: true)),
        ];
        (V1Service service, V1PersistentVolumeClaim claim, V1Job job, V1Pod models) = (
            One<V1Service>(), One<V1PersistentVolumeClaim>(), One<V1Job>(), One<V1Pod>());
        Assert.Equal((service.Metadata.Name, job.Metadata.Name), (job.Spec.Template.Spec.Subdomain, service.Spec.Selector["job-name"]));
        Assert.Equal(
            [claim.Metadata.Name, claim.Metadata.Name],
            new[] { job.Spec.Template.Spec, models.Spec }.Select(pod => Assert.Single(pod.Volumes).PersistentVolumeClaim.ClaimName));
        string workers = Assert
            .Single(job.Spec.Template.Spec.Containers)
            .Env.Single(variable => variable.Name == "DPWA_WORLD_SIZE")
            .Value;
        Assert.Equal((workers, workers), ($"{job.Spec.Completions}", $"{job.Spec.Parallelism}"));

        T One<T>() => Assert.Single(all.OfType<T>());
    }
}
