import io.debezium.engine.DebeziumEngine;
import io.debezium.engine.format.Json;
import java.io.IOException;
import java.io.UncheckedIOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.Properties;
import java.util.UUID;

/** Runs Debezium's engine, and writes each batch of events as JSON lines. Arguments: a properties file and a directory. */
public class DebeziumFiles {
    public static void main(String[] arguments) throws IOException {
        var properties = new Properties();
        properties.load(Files.newBufferedReader(Path.of(arguments[0])));
        DebeziumEngine.create(Json.class)
                .using(properties)
                .using((success, message, error) -> {
                    new Exception(message, error).printStackTrace();
                    System.exit(1);
                })
                .notifying((events, committer) -> {
                    write(Path.of(arguments[1]), events.stream().map(event -> String.valueOf(event.value())).toList());
                    for (var event : events) {
                        committer.markProcessed(event);
                    }
                    committer.markBatchFinished();
                })
                .build()
                .run();
    }

    /** The names are random, so only the events themselves define an order. */
    private static void write(Path directory, List<String> lines) {
        if (lines.isEmpty()) {
            return;
        }
        try {
            Files.move(Files.write(directory.resolve(".batch"), lines), directory.resolve(UUID.randomUUID() + ".json"));
        } catch (IOException error) {
            throw new UncheckedIOException(error);
        }
    }
}
