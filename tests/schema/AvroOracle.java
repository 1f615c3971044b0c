import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.HashSet;
import java.util.IdentityHashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.regex.Pattern;
import org.apache.avro.AvroRuntimeException;
import org.apache.avro.LogicalType;
import org.apache.avro.LogicalTypes;
import org.apache.avro.Schema;
import org.apache.avro.SchemaCompatibility;
import org.apache.avro.util.internal.Accessor;

/**
 * Says what Apache Avro's library makes of pairs of schemas.
 *
 * <p>A line of the input is [WRITER, READER] in JSON. Each is a list of texts: the references, and then the schema. A line
 * of the output is [WRITER'S CANONICAL TEXT, READER'S, COMPATIBLE], with null for what an invalid schema lacks.
 *
 * <p>The library's verdict ignores logical types. The registry differs on purpose, which {@link #keepsMeanings} adds.
 */
public class AvroOracle {
  /** {"type":"Name"}, which means "Name". This version of the library refuses it, but stored schemas have it. */
  static final Pattern NAME_IN_OBJECT =
      Pattern.compile("\\{\"type\":(\"(?!(?:null|boolean|int|long|float|double|bytes|string)\")[^\"]+\")}");

  record Parsed(Schema schema, String canonical) {}

  public static void main(String[] arguments) throws IOException {
    var json = new ObjectMapper();
    var input = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
    for (String line; (line = input.readLine()) != null; ) {
      JsonNode pair = json.readTree(line);
      Parsed writer = parse(pair.get(0));
      Parsed reader = parse(pair.get(1));
      Boolean verdict = writer.schema == null || reader.schema == null ? null : canRead(reader.schema, writer.schema);
      System.out.write(json.writeValueAsBytes(Arrays.asList(writer.canonical, reader.canonical, verdict)));
      System.out.println();
    }
  }

  @SuppressWarnings("deprecation") // No other method leaves out the references.
  static Parsed parse(JsonNode texts) {
    // Registries don't check defaults, unless they are told to.
    var parser = new Schema.Parser().setValidateDefaults(false);
    List<Schema> schemas = new ArrayList<>();
    try {
      texts.forEach(text -> schemas.add(parser.parse(NAME_IN_OBJECT.matcher(text.textValue()).replaceAll("$1"))));
    } catch (AvroRuntimeException | NullPointerException invalid) { // The latter is for an unknown name at the top.
      return new Parsed(null, null);
    }
    Schema schema = schemas.remove(schemas.size() - 1);
    return new Parsed(schema, schema.toString(schemas, false));
  }

  /** The library's verdict counts any default. So those are removed that it refuses when it validates a schema. */
  static Schema withValidDefaults(Schema schema, Map<Schema, Schema> copies) {
    return switch (schema.getType()) {
      case ARRAY -> Schema.createArray(withValidDefaults(schema.getElementType(), copies));
      case MAP -> Schema.createMap(withValidDefaults(schema.getValueType(), copies));
      case UNION -> Schema.createUnion(schema.getTypes().stream().map(branch -> withValidDefaults(branch, copies)).toList());
      case RECORD -> copies.containsKey(schema) ? copies.get(schema) : copyRecord(schema, copies);
      default -> schema;
    };
  }

  static Schema copyRecord(Schema record, Map<Schema, Schema> copies) {
    Schema copy = Schema.createRecord(record.getName(), null, record.getNamespace(), record.isError());
    copies.put(record, copy);
    record.getAliases().forEach(copy::addAlias);
    List<Schema.Field> fields = new ArrayList<>();
    for (Schema.Field field : record.getFields()) {
      JsonNode value = Accessor.defaultValue(field);
      Schema type = withValidDefaults(field.schema(), copies);
      JsonNode valid = isValid(field.schema(), value) ? value : null;
      Schema.Field kept = Accessor.createField(field.name(), type, null, valid, false, field.order());
      field.aliases().forEach(kept::addAlias);
      fields.add(kept);
    }
    copy.setFields(fields);
    return copy;
  }

  static boolean isValid(Schema type, JsonNode value) {
    return switch (type.getType()) {
      case UNION -> type.getTypes().stream().anyMatch(branch -> isValid(branch, value));
      // The library takes any string here, and fails only when it reads a record.
      case ENUM -> type.isValidDefault(value) && type.hasEnumSymbol(value.textValue());
      case RECORD, ARRAY, MAP -> isValidAndEnds(type, value);
      default -> type.isValidDefault(value);
    };
  }

  static boolean isValidAndEnds(Schema type, JsonNode value) {
    try {
      return type.isValidDefault(value);
    } catch (StackOverflowError endless) { // The default of a recursive record may need itself.
      return false;
    }
  }

  static boolean canRead(Schema original, Schema writer) {
    Schema reader = withValidDefaults(original, new IdentityHashMap<>());
    return SchemaCompatibility.checkReaderWriterCompatibility(reader, writer).getResult().getIncompatibilities().isEmpty()
        && keepsMeanings(original, writer, new HashSet<>());
  }

  /** Whether each value arrives with its logical type. {@code seen} has the names of the pairs of records on the way. */
  static boolean keepsMeanings(Schema reader, Schema writer, Set<List<String>> seen) {
    if (writer.isUnion()) {
      return writer.getTypes().stream().allMatch(branch -> keepsMeanings(reader, branch, seen));
    }
    if (reader.isUnion()) {
      List<Schema> takers = reader.getTypes().stream().filter(branch -> takes(branch, writer)).toList();
      var own = takers.stream().filter(branch -> branch.getFullName().equals(writer.getFullName())).findFirst();
      return takers.isEmpty() || keepsMeanings(own.orElse(takers.getFirst()), writer, seen);
    }
    if (!takes(reader, writer)) {
      return true;
    }
    return switch (reader.getType()) {
      case ARRAY -> keepsMeanings(reader.getElementType(), writer.getElementType(), seen);
      case MAP -> keepsMeanings(reader.getValueType(), writer.getValueType(), seen);
      case RECORD -> !seen.add(List.of(reader.getFullName(), writer.getFullName()))
          || reader.getFields().stream().allMatch(field -> {
            Schema.Field source = SchemaCompatibility.lookupWriterField(writer, field);
            return source == null || keepsMeanings(field.schema(), source.schema(), seen);
          });
      default -> keepsMeaning(reader.getLogicalType(), writer.getLogicalType());
    };
  }

  /** Whether values of the writer's type go to the reader's, whatever they contain. */
  static boolean takes(Schema reader, Schema writer) {
    return switch (reader.getType()) {
      case ARRAY, MAP -> reader.getType() == writer.getType();
      case RECORD, ENUM, FIXED -> reader.getType() == writer.getType() && SchemaCompatibility.schemaNameEquals(reader, writer);
      default -> SchemaCompatibility.checkReaderWriterCompatibility(reader, writer).getResult().getIncompatibilities().isEmpty();
    };
  }

  static boolean keepsMeaning(LogicalType read, LogicalType written) {
    if (read instanceof LogicalTypes.Decimal own && written instanceof LogicalTypes.Decimal other) {
      return own.getScale() == other.getScale() && own.getPrecision() >= other.getPrecision();
    }
    if (read == null || written == null) {
      LogicalType only = read == null ? written : read;
      return only == null || !only.getName().endsWith("decimal");
    }
    return read.getName().equals(written.getName());
  }
}
