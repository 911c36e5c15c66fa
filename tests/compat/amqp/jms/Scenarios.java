import java.util.Arrays;
import java.util.LinkedHashMap;
import java.util.Map;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Executors;
import java.util.concurrent.FutureTask;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;

/** Runs the scenarios that SCENARIOS selects against the server at HOST:PORT, and prints a line for each. */
final class Scenarios {
    interface Scenario {
        void run(Scene scene) throws Exception;
    }

    private final Map<String, Scenario> all = new LinkedHashMap<>();

    void add(String name, Scenario scenario) {
        if (all.put(name, scenario) != null) throw new IllegalArgumentException("Two scenarios are named " + name + ".");
    }

    public static void main(String[] arguments) throws Exception {
        var scenarios = new Scenarios();
        Messages.addTo(scenarios);
        Times.addTo(scenarios);
        Queues.addTo(scenarios);
        DeadLetters.addTo(scenarios);
        Topics.addTo(scenarios);
        Addresses.addTo(scenarios);
        Temporary.addTo(scenarios);
        Transactions.addTo(scenarios);
        Commits.addTo(scenarios);
        Spring.addTo(scenarios);
        Selectors.addTo(scenarios);
        Limits.addTo(scenarios);
        var pool = Executors.newFixedThreadPool(16);
        var lines = scenarios.all.keySet().stream()
            .filter(name -> name.matches(System.getenv().getOrDefault("SCENARIOS", ".*")))
            .map(name -> pool.submit(() -> name + ": " + scenarios.observe(name, arguments[0]))).toList();
        for (var line : lines) System.out.println(line.get().replace('\n', ' '));
        System.exit(0); // A scenario that hangs still has its threads.
    }

    private String observe(String name, String address) throws InterruptedException {
        var scene = new Scene(name, address);
        var task = new FutureTask<>(() -> {
            scene.play(all.get(name));
            return scene.observed();
        });
        var thread = new Thread(task);
        thread.start();
        try {
            return task.get(2 * Scene.PATIENCE, TimeUnit.MILLISECONDS);
        } catch (TimeoutException e) {
            return failure("a timeout", thread.getStackTrace(), scene);
        } catch (ExecutionException e) {
            return failure(e.getCause(), e.getCause().getStackTrace(), scene);
        }
    }

    private static String failure(Object cause, StackTraceElement[] stack, Scene scene) {
        var places = Arrays.stream(stack).filter(frame -> !frame.getClassName().contains(".")).limit(4)
            .map(frame -> frame.getFileName() + ":" + frame.getLineNumber()).toList();
        return "FAILED with " + cause + " at " + places + " after {" + scene.observed() + "}";
    }
}
